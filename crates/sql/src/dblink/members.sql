-- The functions of dblink. A first text may name the connection, and a last boolean says whether a remote error fails the call.
CREATE FUNCTION @schema.dblink_connect(text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_connect(text, text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_connect_u(text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_connect_u(text, text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_disconnect() RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_disconnect(text) RETURNS text STRICT;
REVOKE EXECUTE ON FUNCTION @schema.dblink_connect_u(text), @schema.dblink_connect_u(text, text) FROM PUBLIC;

CREATE FUNCTION @schema.dblink(text) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink(text, bool) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink(text, text) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink(text, text, bool) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink_exec(text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_exec(text, bool) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_exec(text, text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_exec(text, text, bool) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_open(text, text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_open(text, text, bool) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_open(text, text, text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_open(text, text, text, bool) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_fetch(text, int4) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink_fetch(text, int4, bool) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink_fetch(text, text, int4) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink_fetch(text, text, int4, bool) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink_close(text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_close(text, bool) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_close(text, text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_close(text, text, bool) RETURNS text STRICT;

CREATE FUNCTION @schema.dblink_send_query(text, text) RETURNS int4 STRICT;
CREATE FUNCTION @schema.dblink_is_busy(text) RETURNS int4 STRICT;
CREATE FUNCTION @schema.dblink_get_result(text) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink_get_result(text, bool) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink_cancel_query(text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_error_message(text) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_get_connections() RETURNS text[];
CREATE FUNCTION @schema.dblink_get_notify(OUT notify_name text, OUT be_pid int4, OUT extra text) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink_get_notify(conname text, OUT notify_name text, OUT be_pid int4, OUT extra text) RETURNS SETOF record STRICT;

-- These are refused when they are called. Dumps grant privileges on them.
CREATE FUNCTION @schema.dblink_current_query() RETURNS text;
CREATE FUNCTION @schema.dblink_get_pkey(text, OUT "position" int4, OUT colname text) RETURNS SETOF record STRICT;
CREATE FUNCTION @schema.dblink_build_sql_delete(text, int2vector, int4, text[]) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_build_sql_insert(text, int2vector, int4, text[], text[]) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_build_sql_update(text, int2vector, int4, text[], text[]) RETURNS text STRICT;
CREATE FUNCTION @schema.dblink_fdw_validator(options text[], catalog oid) RETURNS void STRICT;
