-- :orders orders of a tenth as many customers, with 0 to 4 items each. Keys are spread by multiplication, so that both
-- servers have the same rows.
DROP SCHEMA IF EXISTS shop CASCADE;
CREATE SCHEMA shop;
SET search_path = shop;
CREATE TABLE categories (id int PRIMARY KEY, parent_id int, name text NOT NULL);
CREATE TABLE products (id int PRIMARY KEY, category_id int NOT NULL, name text NOT NULL, price numeric(10, 2) NOT NULL);
CREATE TABLE customers (id int PRIMARY KEY, name text NOT NULL, email text NOT NULL UNIQUE, country text NOT NULL);
CREATE TABLE orders (id bigint PRIMARY KEY, customer_id int NOT NULL, status text NOT NULL, total numeric(12, 2) NOT NULL, created_at timestamptz NOT NULL);
CREATE TABLE items (id bigint PRIMARY KEY, order_id bigint NOT NULL, product_id int NOT NULL, quantity int NOT NULL);
CREATE TABLE events (id bigserial PRIMARY KEY, order_id bigint, note text);
INSERT INTO categories SELECT g, nullif(g / 3, 0), 'category ' || g FROM generate_series(1, 100) g;
INSERT INTO products SELECT g, 1 + g % 100, 'product ' || g, 1 + g * 37 % 9999 / 100.0 FROM generate_series(1, 5000) g;
INSERT INTO customers SELECT g, 'customer ' || g, g || '@example.com', 'C' || g % 40 FROM generate_series(1, :orders / 10) g;
INSERT INTO orders SELECT g, 1 + g * 2654435761 % 4294967291 % (:orders / 10), (ARRAY['new', 'paid', 'paid', 'sent', 'sent', 'sent', 'lost'])[1 + g % 7], g * 53::bigint % 99999 / 100.0, timestamptz '2024-01-01 00:00Z' + g * interval '7 seconds' FROM generate_series(1, :orders) g;
INSERT INTO items SELECT g, g / 4, 1 + g * 7919::bigint % 5000, 1 + g % 3 FROM generate_series(4, :orders * 4) g WHERE g % 4 < g / 4 % 5;
CREATE INDEX ON categories (parent_id);
CREATE INDEX ON products (category_id);
CREATE INDEX ON orders (customer_id, created_at);
CREATE INDEX ON orders (status, created_at);
CREATE INDEX ON orders (created_at);
CREATE INDEX ON items (order_id);
VACUUM ANALYZE categories, products, customers, orders, items;
