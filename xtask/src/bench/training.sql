-- Work that applications have and the benchmarks of `training.rs` lack.
CREATE EXTENSION pg_trgm;
CREATE EXTENSION vector;
CREATE TABLE authors (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, email varchar(80) NOT NULL UNIQUE, visits int NOT NULL DEFAULT 0 CHECK (visits >= 0));
CREATE TABLE notes (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), author int REFERENCES authors ON DELETE CASCADE, body text, data jsonb, tags text[], score float8, at timestamptz, is_read bool);
CREATE INDEX ON notes (author, at) WHERE author IS NOT NULL;
INSERT INTO authors (email) SELECT format('Author%s@example.com', g) FROM generate_series(1, 2000) g;
INSERT INTO authors (email) SELECT format('Author%s@example.com', g) FROM generate_series(1, 4000) g ON CONFLICT (email) DO UPDATE SET visits = authors.visits + 1 RETURNING *;
INSERT INTO notes (author, body, data, tags, score, at, is_read)
SELECT 1 + g % 2000, 'running notes on the ' || left(md5((g % 700)::text), 7) || ' and ' || md5(g::text), format('{"kind": "k%s", "size": {"x": %s}, "list": [1, 2.5, null]}', g % 300, g)::jsonb,
    ARRAY['t' || g % 50, 't' || g % 333], nullif(g % 97, 0) * random(), now() - g * interval '10 minutes', g % 3 = 0
FROM generate_series(1, 30000) g;
CREATE INDEX ON notes USING gin (data);
CREATE INDEX ON notes USING gin (to_tsvector('english', body));
CREATE INDEX ON notes USING gin (body gin_trgm_ops);
ANALYZE authors, notes;
SELECT * FROM notes ORDER BY body;
SELECT to_json(n), data ->> 'kind', data #> '{size,x}', data || '{"new": true}', lower(body), replace(body, 'the', 'a'), to_char(at, 'YYYY-MM-DD'), body ~ '[a-f]{4}\d' FROM notes n;
SELECT date_trunc('day', at), is_read, count(DISTINCT author), sum(score), avg(score), min(score), max(at), sum(author), string_agg(body, ','), jsonb_agg(data) FROM notes GROUP BY 1, 2 ORDER BY 4;
SELECT id, rank() OVER w, sum(score) OVER w, lag(at) OVER w FROM notes WHERE body ILIKE '%A%' AND score * 2 > 1 WINDOW w AS (PARTITION BY author ORDER BY at);
SELECT tag, count(*) FROM notes a JOIN notes b USING (id), unnest(a.tags) tag GROUP BY tag;
DO $$ BEGIN FOR g IN 1..300 LOOP PERFORM FROM notes WHERE data @> jsonb_build_object('kind', 'k' || g); END LOOP; END $$;
DO $$ BEGIN FOR g IN 1..300 LOOP PERFORM FROM notes WHERE to_tsvector('english', body) @@ plainto_tsquery('english', left(md5(g::text), 7)); END LOOP; END $$;
DO $$ BEGIN FOR g IN 1..300 LOOP PERFORM FROM notes WHERE body LIKE '%' || right(md5(g::text), 8) || '%'; END LOOP; END $$;
-- Each of these is parsed and planned.
DO $$ BEGIN FOR g IN 1..1000 LOOP EXECUTE format('SELECT a.email AS e%s, count(*) FROM authors a LEFT JOIN notes n ON n.author = a.id WHERE a.id IN (1, 2) GROUP BY 1 ORDER BY 2 LIMIT 5', g); END LOOP; END $$;
DO $$ BEGIN FOR g IN 1..100 LOOP PERFORM FROM information_schema.columns WHERE table_name = 'notes'; PERFORM sum(visits) FROM authors GROUP BY ROLLUP (id % 3); END LOOP; END $$;
UPDATE notes SET is_read = true, data = jsonb_set(data, '{kind}', '"old"') WHERE author <= 100;
DELETE FROM authors WHERE id <= 50;
CREATE TABLE places (id int PRIMARY KEY, v vector(128));
INSERT INTO places SELECT g, (SELECT array_agg(sin(g % 40 * d) + cos(g * d) / 4) FROM generate_series(1, 128) d)::vector FROM generate_series(1, 5000) g;
CREATE INDEX ON places USING hnsw (v vector_l2_ops);
CREATE INDEX ON places USING hnsw (v vector_cosine_ops);
DO $$ DECLARE q vector; BEGIN FOR q IN SELECT v FROM places LIMIT 100 LOOP PERFORM FROM places ORDER BY v <-> q LIMIT 10; PERFORM FROM places ORDER BY v <=> q LIMIT 10; END LOOP; END $$;
SELECT sum(a.v <#> b.v), max(a.v::text::vector <-> b.v) FROM places a JOIN places b USING (id);
BACKUP TO 'file://$folder/backup';
RESTORE DATABASE phantom AS restored FROM 'file://$folder/backup';
