-- orders of a customer
SELECT o.id, o.status, o.total, c.name FROM shop.orders o JOIN shop.customers c ON c.id = o.customer_id WHERE c.id = :customer;

-- latest 50 with items
SELECT c.name, o.id, o.created_at, i.product_id, i.quantity FROM shop.customers c JOIN shop.orders o ON o.customer_id = c.id LEFT JOIN shop.items i ON i.order_id = o.id WHERE c.id = :customer ORDER BY o.created_at DESC LIMIT 50;

-- sums by status
SELECT status, count(*), sum(total) FROM shop.orders WHERE customer_id = :customer GROUP BY status;

-- top 2 of ten customers
SELECT * FROM (SELECT id, customer_id, total, row_number() OVER (PARTITION BY customer_id ORDER BY total DESC) n FROM shop.orders WHERE customer_id BETWEEN :customer AND :customer + 9) ranked WHERE n <= 2;

-- count with exists
SELECT count(*) FROM shop.customers c WHERE c.id BETWEEN :customer AND :customer + 99 AND EXISTS (SELECT 1 FROM shop.orders o WHERE o.customer_id = c.id AND o.status = 'paid');

-- insert of a series
INSERT INTO shop.events (order_id, note) SELECT :order + g, 'note ' || g FROM generate_series(1, 100) g;

-- latest 25 with a status
SELECT id, customer_id, total, created_at FROM shop.orders WHERE status = 'paid' ORDER BY created_at DESC LIMIT 25;

-- latest 20 of a customer
SELECT id, status, total, created_at FROM shop.orders WHERE customer_id = :customer ORDER BY created_at DESC LIMIT 20;

-- an order, 3 tables
SELECT o.*, i.quantity, p.name, p.price FROM shop.orders o JOIN shop.items i ON i.order_id = o.id JOIN shop.products p ON p.id = i.product_id WHERE o.id = :order;

-- an order, 5 tables
SELECT c.name, o.total, i.quantity, p.name, k.name FROM shop.items i JOIN shop.orders o ON o.id = i.order_id JOIN shop.customers c ON c.id = o.customer_id JOIN shop.products p ON p.id = i.product_id LEFT JOIN shop.categories k ON k.id = p.category_id WHERE o.id = :order;

-- spending by category
SELECT k.name, sum(i.quantity * p.price) spent FROM shop.customers c JOIN shop.orders o ON o.customer_id = c.id JOIN shop.items i ON i.order_id = o.id JOIN shop.products p ON p.id = i.product_id JOIN shop.categories k ON k.id = p.category_id WHERE c.email = :customer || '@example.com' GROUP BY k.name ORDER BY spent DESC LIMIT 5;

-- page by offset
SELECT o.id, o.total, c.name FROM shop.orders o JOIN shop.customers c ON c.id = o.customer_id ORDER BY o.created_at DESC, o.id DESC LIMIT 25 OFFSET 50;

-- page by key
SELECT o.id, o.total, c.name FROM shop.orders o LEFT JOIN shop.customers c ON c.id = o.customer_id WHERE o.id > :order ORDER BY o.id LIMIT 25;

-- page by row comparison
SELECT id, total, created_at FROM shop.orders WHERE (created_at, id) < (to_timestamp(1704067200 + :order * 7), :order) ORDER BY created_at DESC, id DESC LIMIT 25;

-- page with counts
SELECT c.id, c.name, count(o.id) FROM (SELECT id, name FROM shop.customers WHERE id > :customer ORDER BY id LIMIT 20) c LEFT JOIN shop.orders o ON o.customer_id = c.id GROUP BY c.id, c.name ORDER BY c.id;

-- page with subqueries
SELECT c.id, c.name, (SELECT max(created_at) FROM shop.orders o WHERE o.customer_id = c.id) FROM shop.customers c WHERE c.id > :customer ORDER BY c.id LIMIT 20;

-- in a subquery
SELECT * FROM shop.items WHERE order_id IN (SELECT id FROM shop.orders WHERE customer_id = :customer AND status <> 'lost');

-- in a list
SELECT i.*, p.name FROM shop.items i JOIN shop.products p ON p.id = i.product_id WHERE i.order_id IN (:order, :order + 7, :order + 19, :order + 42, :order + 73);

-- not exists
SELECT o.id FROM shop.orders o WHERE o.customer_id = :customer AND NOT EXISTS (SELECT 1 FROM shop.items i WHERE i.order_id = o.id);

-- whether any exists
SELECT EXISTS (SELECT 1 FROM shop.orders o JOIN shop.items i ON i.order_id = o.id WHERE o.customer_id = :customer AND i.quantity > 2);

-- lateral top 3
SELECT c.name, last.* FROM shop.customers c LEFT JOIN LATERAL (SELECT id, total FROM shop.orders o WHERE o.customer_id = c.id ORDER BY created_at DESC LIMIT 3) last ON true WHERE c.id BETWEEN :customer AND :customer + 4;

-- items as json
SELECT o.id, (SELECT coalesce(json_agg(json_build_object('product', i.product_id, 'quantity', i.quantity)), '[]') FROM shop.items i WHERE i.order_id = o.id) FROM shop.orders o WHERE o.customer_id = :customer;

-- distinct on
SELECT DISTINCT ON (status) status, id, total FROM shop.orders WHERE customer_id = :customer ORDER BY status, created_at DESC;

-- distinct products
SELECT DISTINCT p.id, p.name FROM shop.products p JOIN shop.items i ON i.product_id = p.id JOIN shop.orders o ON o.id = i.order_id WHERE o.customer_id = :customer ORDER BY p.name;

-- union
SELECT id, total FROM shop.orders WHERE customer_id = :customer UNION SELECT id, total FROM shop.orders WHERE id = :order ORDER BY id;

-- with, read twice
WITH own AS (SELECT id, total FROM shop.orders WHERE customer_id = :customer) SELECT * FROM own WHERE total > (SELECT avg(total) FROM own);

-- recursive path
WITH RECURSIVE path AS (SELECT * FROM shop.categories WHERE id = 1 + :order % 100 UNION ALL SELECT k.* FROM shop.categories k JOIN path ON k.id = path.parent_id) SELECT name FROM path;

-- update by a join
UPDATE shop.items i SET quantity = 1 + i.quantity % 3 FROM shop.orders o WHERE o.id = i.order_id AND o.id = :order AND o.status <> 'lost';
