CREATE FUNCTION @schema.postgres_fdw_disconnect(text) RETURNS bool STRICT;
CREATE FUNCTION @schema.postgres_fdw_disconnect_all() RETURNS bool STRICT;

-- These are refused when they are called. Dumps grant privileges on them.
CREATE FUNCTION @schema.postgres_fdw_handler() RETURNS void STRICT;
CREATE FUNCTION @schema.postgres_fdw_validator(text[], oid) RETURNS void STRICT;
CREATE FUNCTION @schema.postgres_fdw_get_connections(check_conn bool DEFAULT false, OUT server_name text, OUT user_name text,
  OUT valid bool, OUT used_in_xact bool, OUT closed bool, OUT remote_backend_pid int4) RETURNS SETOF record STRICT;
