CREATE TABLE idempotency_keys (key text PRIMARY KEY);
CREATE TABLE orders (id bigserial PRIMARY KEY, item jsonb NOT NULL);
CREATE TABLE payments (order_id bigint PRIMARY KEY REFERENCES orders);
CREATE VIEW unpaid AS SELECT id FROM orders EXCEPT SELECT order_id FROM payments;
