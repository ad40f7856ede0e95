CREATE TABLE idempotency_keys (key text PRIMARY KEY);
CREATE TABLE orders (id bigserial PRIMARY KEY, item jsonb NOT NULL);
CREATE TABLE payments (order_id bigint PRIMARY KEY REFERENCES orders);
CREATE VIEW unpaid AS SELECT id FROM orders EXCEPT SELECT order_id FROM payments;

CREATE TABLE coupons (id bigserial PRIMARY KEY, code text UNIQUE NOT NULL, uses integer NOT NULL);
CREATE TABLE redemptions (id bigserial PRIMARY KEY, coupon bigint NOT NULL);
CREATE TABLE credits (redemption bigint PRIMARY KEY REFERENCES redemptions, coupon bigint NOT NULL);
