options: {fixed: false, driver: pymysql}
ready_seconds: 90
kinds:
  api:
    replicas: 2
    run: exec $PYTHON $HERE/application.py
  db:
    user: mysql
    clients: false
    prepare: mariadb-install-db --no-defaults --datadir=$PWD/data --tmpdir=/tmp > /dev/null
    run: exec mariadbd --no-defaults --datadir=$PWD/data --tmpdir=/tmp --socket=/tmp/socket --skip-grant-tables --skip-name-resolve
http:
  port: 8000
  flows:
    top-ups:
      setup:
        - {request: "POST /create/{unique}", save: {coupon: id}}
      actions:
        top up: {request: "POST /top_up/{coupon}"}
      observe:
        coupon: {request: "GET /show/{coupon}"}
