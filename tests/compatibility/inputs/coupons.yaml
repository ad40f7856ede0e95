run: exec $PYTHON $HERE/coupons.py
http:
  port: 8000
  flows:
    coupons:
      setup:
        - {request: "PUT /{unique}"}
      actions:
        redeem: {request: "POST /{unique}"}
      observe:
        coupon: {request: "GET /{unique}"}
