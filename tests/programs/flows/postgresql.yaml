options: {fixed: false, worker: false, threads: 0}
kinds:
  api:
    replicas: 2
    run: exec $PYTHON $HERE/application.py
  db:
    user: postgres
    clients: false
    prepare: $(ls -d /usr/lib/postgresql/*/bin | tail -n 1)/initdb --no-sync data; echo 'host all all all trust' >> data/pg_hba.conf
    run:
      postgresql: exec $(ls -d /usr/lib/postgresql/*/bin | tail -n 1)/postgres -D data -h 0.0.0.0 -k /tmp -F
      redis: exec redis-server --protected-mode no --save ''
http:
  port: 8000
  flows:
    coupons:
      setup: &setup
        - {request: "POST /create/SALE-{unique}", save: {coupon: id}}
      actions:
        redeem: {request: "POST /redeem/{coupon}", headers: {Idempotency-Key: "{request_id}"}}
      observe:
        coupon: {request: "GET /show/{coupon}"}
        credits: {service: n3, run: "psql -h /tmp -U postgres -Atc \"select count(*) from credits where coupon = '$coupon'\""}
      ignore: [coupon.credits]
    claims:
      setup: *setup
      actions:
        claim: {request: "POST /claim/{coupon}"}
      observe: &observe
        coupon: {request: "GET /show/{coupon}"}
    orders:
      setup: *setup
      actions:
        order: {request: "POST /order/{coupon}"}
      observe: *observe
    leases:
      setup: *setup
      actions:
        redeem: {request: "POST /redeem_with_lease/{coupon}"}
      observe: *observe
    short locks:
      setup: *setup
      actions:
        redeem: {request: "POST /redeem_with_short_lock/{coupon}"}
      observe: *observe
    local locks:
      setup: *setup
      actions:
        redeem: {request: "POST /redeem_with_local_lock/{coupon}"}
      observe: *observe
    top-ups:
      setup: *setup
      actions:
        top up: {request: "POST /top_up/{coupon}"}
      observe: *observe
    grants:
      setup: *setup
      actions:
        grant: {request: "POST /grant_once/{coupon}"}
        grant by mail: {request: "POST /grant_once/{coupon}", headers: {Channel: mail}}
      observe: *observe
    caches:
      setup: *setup
      actions:
        expire: {request: "POST /expire/{coupon}"}
        read: {request: "GET /show_cached/{coupon}"}
      observe:
        cached: {request: "GET /show_cached/{coupon}"}
    transfers:
      setup: &two_coupons
        - {request: "POST /create/a{unique}"}
        - {request: "POST /create/b{unique}"}
      actions:
        there: {request: "POST /transfer/a{unique}/b{unique}"}
        back: {request: "POST /transfer/b{unique}/a{unique}"}
      pairs: [[there, back]]
      observe: &observe_both
        a: {request: "GET /show/a{unique}"}
        b: {request: "GET /show/b{unique}"}
    retirements:
      setup: *two_coupons
      actions:
        retire a: {request: "POST /retire/a{unique}/b{unique}"}
        retire b: {request: "POST /retire/b{unique}/a{unique}"}
      observe: *observe_both
    recounts:
      setup: *setup
      actions:
        recount: {request: "POST /recount/{coupon}"}
      observe: *observe
    late jobs:
      setup: *setup
      actions:
        top up: {request: "POST /top_up_later/{coupon}"}
        grant: {request: "POST /grant_once/{coupon}"}
      pairs: [[top up, grant]]
      observe: *observe
    repairs:
      setup: *setup
      actions:
        grant: {request: "POST /grant_once/{coupon}"}
      observe:
        coupon: {request: "GET /show_and_repair/{coupon}"}
