-- One of each kind of object, and of each way in which objects name each other.
CREATE ROLE clerks;
CREATE ROLE ann LOGIN PASSWORD 'hers' IN ROLE clerks;
ALTER ROLE ann IN DATABASE shop SET work_mem = '7MB';
CREATE SCHEMA stock AUTHORIZATION ann;
ALTER DEFAULT PRIVILEGES IN SCHEMA stock GRANT SELECT ON TABLES TO clerks;
CREATE EXTENSION citext;
CREATE EXTENSION vector;
CREATE COLLATION german (provider = icu, locale = 'de');
CREATE TYPE mood AS ENUM ('sad', 'fine', 'glad');
CREATE DOMAIN price AS numeric(10, 2) CHECK (VALUE >= 0);
CREATE TYPE offer AS (amount price, mood mood);
CREATE FUNCTION twice(n int) RETURNS int IMMUTABLE LANGUAGE sql RETURN 2 * n;
CREATE FUNCTION cheer(m mood DEFAULT 'sad') RETURNS mood LANGUAGE sql RETURN 'glad'::mood;
CREATE FUNCTION plus(a int, b int) RETURNS int LANGUAGE sql RETURN a + b;
CREATE AGGREGATE total(int) (sfunc = plus, stype = int, initcond = '0');
CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.name := upper(NEW.name); RETURN NEW; END $$;
CREATE TABLE customers (
    id serial PRIMARY KEY,
    name text COLLATE german NOT NULL,
    mail citext UNIQUE,
    mood mood DEFAULT 'fine'::mood,
    best offer,
    tags text[],
    taste vector(2),
    double int GENERATED ALWAYS AS (twice(id)) STORED,
    CONSTRAINT small CHECK (twice(id) < 1000000)
);
COMMENT ON CONSTRAINT small ON customers IS 'not too many';
CREATE TRIGGER shouts BEFORE INSERT ON customers FOR EACH ROW EXECUTE FUNCTION shout();
INSERT INTO customers (name, mail, best, tags, taste)
    SELECT 'näme ' || g, 'M' || g || '@x', ROW(g, 'glad')::offer, ARRAY['t' || g % 7], ('[' || g || ',1]')::vector FROM generate_series(1, 200) g;
CREATE INDEX customers_twice ON customers (twice(id)) WHERE mood = 'fine';
CREATE INDEX customers_tags ON customers USING gin (tags);
CREATE INDEX customers_taste ON customers USING ivfflat (taste vector_l2_ops);
UPDATE customers SET tags = '{other}' WHERE id = 7;
CREATE TABLE orders (
    id int8 GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    customer int REFERENCES customers,
    paid price
) WITH (sharding = 'hash', shards = 2);
CREATE INDEX orders_customer ON orders (customer);
INSERT INTO orders (customer, paid) SELECT 1 + g % 200, g FROM generate_series(1, 500) g;
ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
CREATE POLICY few ON orders TO clerks USING (customer IN (SELECT id FROM customers WHERE twice(id) < 10));
GRANT SELECT ON orders, customers TO clerks;
CREATE TABLE stock.moves (day int, amount int CHECK (amount <> 0)) PARTITION BY RANGE (day);
CREATE INDEX moves_day ON stock.moves (day);
CREATE TABLE stock.early PARTITION OF stock.moves FOR VALUES FROM (0) TO (20000);
CREATE TABLE stock.late PARTITION OF stock.moves DEFAULT;
INSERT INTO stock.moves SELECT g * 1000, g FROM generate_series(1, 40) g;
CREATE VIEW moods AS SELECT c.id, c.name, cheer(c.mood) AS mood, c AS whole FROM customers c;
CREATE MATERIALIZED VIEW sums AS SELECT total(amount) FROM stock.moves;
CREATE OPERATOR stock.#+ (function = plus, leftarg = int, rightarg = int);
CREATE FUNCTION mood_of(n int) RETURNS mood IMMUTABLE LANGUAGE sql RETURN CASE WHEN n > 0 THEN 'glad'::mood END;
CREATE CAST (int AS mood) WITH FUNCTION mood_of(int);
CREATE TEXT SEARCH DICTIONARY stems (template = snowball, language = german);
CREATE TEXT SEARCH CONFIGURATION stemmed (copy = simple);
ALTER TEXT SEARCH CONFIGURATION stemmed ALTER MAPPING FOR asciiword WITH stems;
CREATE TYPE span AS RANGE (subtype = int);
CREATE TABLE notes (id int PRIMARY KEY, ids span, about orders, body xml);
INSERT INTO notes SELECT id, span(1, id::int), o, xmlforest(paid) FROM orders o WHERE id < 4;
CREATE STATISTICS notes_ids ON id, (twice(id)) FROM notes;
CREATE VIEW noted AS SELECT id OPERATOR(stock.#+) 1 AS next, id::mood AS mood, to_tsvector('stemmed', 'katzen') AS terms FROM notes WHERE ids && span(1, 2);
CREATE PUBLICATION feed FOR TABLE orders;
SELECT lo_from_bytea(4711, 'large');
ALTER LARGE OBJECT 4711 OWNER TO ann;
