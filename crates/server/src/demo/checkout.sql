-- The shop's checkout: three transactions and a wait, all of which are undone if a later one fails.
ALTER TABLE products ADD CONSTRAINT in_stock CHECK (stock >= 0);
CREATE TABLE wallets (
    customer_id integer PRIMARY KEY REFERENCES customers (id),
    balance numeric(12, 2) NOT NULL CONSTRAINT has_money CHECK (balance >= 0)
);
INSERT INTO wallets SELECT id, 2000 FROM customers;

-- Orders of checkouts are numbered from a million on.
CREATE FUNCTION book_courier(cart jsonb, total numeric, saga bigint) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    quantity integer := cart->>'quantity';
    order_id bigint := 1000000 + saga;
BEGIN
    IF quantity > 3 THEN
        RAISE 'the courier takes at most 3 parcels, not %', quantity;
    END IF;
    INSERT INTO orders VALUES (order_id, (cart->>'customer')::int, now(), 'paid', total, cart);
    INSERT INTO order_items VALUES (order_id, 1, (cart->>'product')::int, quantity, total / quantity);
    RETURN order_id;
END
$$;

SELECT phantom.define_saga('checkout', $json$ {"steps": [
  {"name": "reserve",
   "sql":  "UPDATE products SET stock = stock - ($1->>'quantity')::int WHERE id = ($1->>'product')::int RETURNING price * ($1->>'quantity')::int",
   "undo": "UPDATE products SET stock = stock + ($1->>'quantity')::int WHERE id = ($1->>'product')::int"},
  {"name": "charge",
   "sql":  "UPDATE wallets SET balance = balance - ($2->>'reserve')::numeric WHERE customer_id = ($1->>'customer')::int",
   "undo": "UPDATE wallets SET balance = balance + ($2->>'reserve')::numeric WHERE customer_id = ($1->>'customer')::int"},
  {"name": "pack", "sleep": "1s"},
  {"name": "book", "sql": "SELECT book_courier($1, ($2->>'reserve')::numeric, $3)"}
]} $json$);
