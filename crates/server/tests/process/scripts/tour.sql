\set ON_ERROR_STOP off
-- Arguments and variables.
\set a 1 'b c' "d e" x`echo hi`y
\echo :a :'a' :"a" :{?a} :{?none} :none :'none' a:a 'q:a' "q:a" '\t\x41\101\n' 'it''s' 'a'b;
\set odd 'a\\b''c'
\echo :'odd' :"odd" `printf %s :'odd'` :given
\echo -n one \echo two \\ SELECT :'odd' AS :"odd";
\set a 2
\set empty
SELECT ':a' AS ":a", $$:a$$ AS b, :a::int AS c, (ARRAY[1, 2, 3])[:a\:3] AS d, :{?empty} AS e, :'empty' AS f /* :a; */; -- :a
SELECT 'two
lines :a;' AS a;
\set both 'SELECT 5 AS a; SELECT :a AS a;'
:both
\set a2 'a:a2'
SELECT (ARRAY[1, 2, 3])[:a2] AS r FROM (SELECT 1 AS a, 2 AS a2) t;
SELECT 1 AS a \; SELECT 2 AS a;
\unset a
\echo :a
\set a-b 1
\echo :{?a}
-- Results in variables.
SELECT 7 AS a, NULL AS odd, 'on' AS "ON_ERROR_STOP" \gset
\echo :a :odd :ON_ERROR_STOP :ROW_COUNT :ERROR :SQLSTATE
SELECT :a + 1 AS a
\gset next_
SELECT generate_series(1, 2) AS a \gset
\echo :a :next_a :ERROR
SELECT nope;
\echo :ERROR :SQLSTATE :LAST_ERROR_MESSAGE
CREATE TABLE t (n int PRIMARY KEY);
INSERT INTO t VALUES (1) RETURNING n \gset
\echo :n :ROW_COUNT :ERROR :LAST_ERROR_SQLSTATE
SELECT 'INSERT INTO t VALUES (' || n || ')', NULL, 'SELECT count(*) FROM t' FROM generate_series(1, 2) n \gexec
-- Branches.
SELECT count(*) > 1 AS many FROM t \gset
\if :many
  \if no
    \echo `touch never`
    DROP TABLE t;
    \if yes
      \echo wrong
    \else
      \echo wrong
    \endif
  \elif ON
    \echo right
  \elif `touch never`
  \else
    \q
  \endif
\endif
\if 7
\else
  \echo no truth value is false
\endif
\endif
SELECT 1 AS a
\if f
, 2 AS b;
\else
, 3 AS c
\endif
;
-- A failed statement is rolled back by itself.
\set ON_ERROR_ROLLBACK on
BEGIN;
INSERT INTO t VALUES (3);
INSERT INTO t VALUES (3);
SAVEPOINT own;
INSERT INTO t VALUES (4);
ROLLBACK TO own;
COMMIT;
\copy t from stdin
5
\.
COPY (SELECT sum(n) FROM t) TO STDOUT;
CREATE RULE r AS ON DELETE TO t DO INSTEAD (INSERT INTO t VALUES (8); INSERT INTO t VALUES (9));
-- Formats.
\set odd 'SELECT ''a,b'' AS "x""", NULL AS n, '''' AS e, E''a\\nb'' AS l, ''\\.'' AS m FROM generate_series(1, 2)'
\pset format csv
:odd;
\pset null '(null)'
\pset csv_fieldsep ;
:odd \gx
\pset format u
\x on
\g
\t
\g
\x off
\g
\t off
\C 'a title'
\f ' ~ '
\pset recordsep '#'
\g
\gx
:odd LIMIT 0;
:odd LIMIT 0 \gx
\pset recordsep '\n'
\pset title
\pset footer off
SELECT;
SELECT 1 AS a \g (format=csv tuples_only) | tr 1 2
\g
-- Where results go.
\o results
SELECT 'in the file' AS a; \qecho so is this
DELETE FROM t WHERE false;
\echo this is not
\o
\! mkdir folder; echo '\ir ../inner' > folder/outer; printf '%s\n' '\echo inner :n' '\if false' > inner; cat results
\i folder/outer
\set QUIET
\pset footer
DROP TABLE t;
\set ECHO queries
SELECT :n AS a;
\set ECHO all
SELECT :n AS b; -- as it is written
\set ECHO none
SELECT 'forgotten' \r
SELECT 'shown' AS a \p
;
-- What a dump begins and ends with.
\restrict key
\! touch never
\echo `touch never`
\unrestrict `touch never`
\unrestrict other
\echo wrong
SELECT 'statements run' AS a;
\unrestrict key
\echo free again
