compose: docker-compose.yml
replicas: [api]
http:
  port: 8000
  headers: {Authorization: "Bearer {token}"}
  login:
    - {request: POST /login, form: {user: admin, password: $ADMIN_PASSWORD}, save: {token: access_token}}
  flows:
    coupons:
      setup:
        - {request: POST /coupons, body: {code: "SALE-{unique}", uses: 1}, save: {coupon: id}}
      actions:
        redeem: {request: "POST /coupons/{coupon}/redeem", headers: {Idempotency-Key: "{request_id}"}}
        withdraw: {request: "DELETE /coupons/{coupon}"}
      observe:
        coupon: {request: "GET /coupons/{coupon}"}
        credits: {service: db, run: "psql -U shop -Atc \"select count(*) from credits where coupon = $coupon\""}
