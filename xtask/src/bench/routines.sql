CREATE TABLE plain (id int PRIMARY KEY, n int NOT NULL, note text, updated timestamptz);
CREATE TABLE stamped (LIKE plain INCLUDING ALL);
CREATE TABLE audited (LIKE plain INCLUDING ALL);
CREATE TABLE copied (LIKE plain INCLUDING ALL);
CREATE TABLE stamped_twin (LIKE plain INCLUDING ALL);
CREATE TABLE audited_twin (LIKE plain INCLUDING ALL);
CREATE TABLE copied_twin (LIKE plain INCLUDING ALL);
CREATE TABLE unchanged (LIKE plain INCLUDING ALL);
CREATE TABLE audit (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, row_id int, old_n int, new_n int, at timestamptz DEFAULT now());
CREATE TABLE copies (id bigserial PRIMARY KEY, name text, op text, old jsonb, new jsonb, at timestamptz DEFAULT now());
INSERT INTO plain SELECT i, 0, 'row ' || i, now() FROM generate_series(1, 20000) i;
INSERT INTO stamped SELECT * FROM plain;
INSERT INTO audited SELECT * FROM plain;
INSERT INTO copied SELECT * FROM plain;
INSERT INTO stamped_twin SELECT * FROM plain;
INSERT INTO audited_twin SELECT * FROM plain;
INSERT INTO copied_twin SELECT * FROM plain;
INSERT INTO unchanged SELECT * FROM plain;

CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  NEW.updated := now();
  RETURN NEW;
END $$;
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO audit (row_id, old_n, new_n) VALUES (NEW.id, OLD.n, NEW.n);
  RETURN NULL;
END $$;
CREATE FUNCTION keep_copy() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF TG_OP = 'UPDATE' THEN
    INSERT INTO copies (name, op, old, new) VALUES (TG_TABLE_NAME, TG_OP, to_jsonb(OLD), to_jsonb(NEW));
  END IF;
  RETURN NULL;
END $$;
CREATE TRIGGER stamp BEFORE UPDATE ON stamped FOR EACH ROW EXECUTE FUNCTION stamp();
CREATE TRIGGER audit AFTER UPDATE ON audited FOR EACH ROW EXECUTE FUNCTION audit();
CREATE TRIGGER keep_copy AFTER UPDATE ON copied FOR EACH ROW EXECUTE FUNCTION keep_copy();

CREATE FUNCTION integers(n int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE s bigint := 0;
BEGIN
  FOR i IN 1..n LOOP
    IF i % 3 = 0 THEN s := s + i * 2; ELSE s := s - 1; END IF;
  END LOOP;
  RETURN s;
END $$;
CREATE FUNCTION mixed(n int) RETURNS text LANGUAGE plpgsql AS $$
DECLARE f float8 := 0; m numeric := 0; t text; i int := 0;
BEGIN
  WHILE i < n LOOP
    f := f + sqrt(i); m := m + 1.5; t := 'x' || i; i := i + 1;
  END LOOP;
  RETURN t || m;
END $$;
CREATE FUNCTION arrays(n int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE a int[] := '{}'; b int[] := '{}'; s bigint := 0; x int;
BEGIN
  FOR i IN 1..n LOOP a[i] := i; END LOOP;
  FOREACH x IN ARRAY a LOOP b := b || x; END LOOP;
  FOR i IN 1..n LOOP s := s + b[i]; END LOOP;
  RETURN s;
END $$;
CREATE FUNCTION over_rows() RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE s bigint := 0; r record;
BEGIN
  FOR r IN SELECT id, n, note FROM unchanged LOOP s := s + r.id + length(r.note); END LOOP;
  RETURN s;
END $$;
CREATE FUNCTION lookups(n int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE s bigint := 0; found_id int;
BEGIN
  FOR i IN 1..n LOOP
    SELECT id INTO found_id FROM unchanged WHERE id = i;
    s := s + found_id;
  END LOOP;
  RETURN s;
END $$;
CREATE FUNCTION small(a int) RETURNS int LANGUAGE plpgsql AS $$
BEGIN
  IF a > 5 THEN RETURN a + 1; END IF;
  RETURN 0;
END $$;
CREATE FUNCTION calls(n int) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE s bigint := 0;
BEGIN
  FOR i IN 1..n LOOP s := s + small(i); END LOOP;
  RETURN s;
END $$;
CREATE FUNCTION fibonacci(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
  IF n < 2 THEN RETURN n; END IF;
  RETURN fibonacci(n - 1) + fibonacci(n - 2);
END $$;
ANALYZE;
