options: {fixed: false}
kinds:
  api:
    run: exec $PYTHON $HERE/half_done.py
  worker:
    clients: false
    run: exec $PYTHON $HERE/half_done.py worker
  db:
    user: postgres
    clients: false
    prepare: $(ls -d /usr/lib/postgresql/*/bin | tail -n 1)/initdb --no-sync data; echo 'host all all all trust' >> data/pg_hba.conf
    run:
      postgresql: exec $(ls -d /usr/lib/postgresql/*/bin | tail -n 1)/postgres -D data -h 0.0.0.0 -k '' -F
      redis: exec redis-server --protected-mode no --save ''
http:
  port: 8000
  flows:
    payments:
      setup: &setup
        - {request: "POST /open_account/{unique}"}
      actions:
        pay: {request: "POST /pay/{unique}"}
      observe: &account
        account: {request: "GET /account/{unique}"}
    resent payments:
      setup: *setup
      actions:
        pay: {request: "POST /pay/{unique}/{request_id}"}
      observe: *account
    exports:
      actions:
        export: {request: "POST /submit/export/{unique}"}
      observe: &job
        job: {request: "GET /job/{unique}", until: {status: [COMPLETED, FAILED]}}
    mails:
      actions:
        mail: {request: "POST /submit/mail/{unique}"}
      observe: *job
