-- The objects of pg_cron. Names, types and privileges are those that dumps and migrations expect.
CREATE SCHEMA cron;
CREATE SEQUENCE cron.jobid_seq;
CREATE SEQUENCE cron.runid_seq;

CREATE TABLE cron.job (
    jobid int8 PRIMARY KEY DEFAULT nextval('cron.jobid_seq'::regclass),
    schedule text NOT NULL,
    command text NOT NULL,
    nodename text NOT NULL DEFAULT 'localhost',
    nodeport int4 NOT NULL DEFAULT pg_catalog.current_setting('port'::text)::int4,
    database text NOT NULL DEFAULT pg_catalog.current_database(),
    username text NOT NULL DEFAULT CURRENT_USER,
    active bool NOT NULL DEFAULT true,
    jobname text,
    CONSTRAINT jobname_username_uniq UNIQUE (jobname, username)
);
CREATE TABLE cron.job_run_details (
    jobid int8,
    runid int8 PRIMARY KEY DEFAULT nextval('cron.runid_seq'::regclass),
    job_pid int4,
    database text,
    username text,
    command text,
    status text,
    return_message text,
    start_time timestamptz,
    end_time timestamptz
);

-- A role that is granted UPDATE cannot give its job to another role.
ALTER TABLE cron.job ENABLE ROW LEVEL SECURITY;
ALTER TABLE cron.job_run_details ENABLE ROW LEVEL SECURITY;
CREATE POLICY cron_job_policy ON cron.job USING (username = CURRENT_USER::text);
CREATE POLICY cron_job_run_details_policy ON cron.job_run_details USING (username = CURRENT_USER::text);
GRANT SELECT ON cron.job TO PUBLIC;
GRANT SELECT, DELETE ON cron.job_run_details TO PUBLIC;
GRANT SELECT ON SEQUENCE cron.jobid_seq, cron.runid_seq TO PUBLIC;

CREATE FUNCTION cron.schedule(schedule text, command text) RETURNS int8 STRICT;
CREATE FUNCTION cron.schedule(job_name text, schedule text, command text) RETURNS int8;
CREATE FUNCTION cron.schedule_in_database(job_name text, schedule text, command text, database text, username text = NULL, active bool = true) RETURNS int8;
CREATE FUNCTION cron.alter_job(job_id int8, schedule text = NULL, command text = NULL, database text = NULL, username text = NULL, active bool = NULL) RETURNS void;
CREATE FUNCTION cron.unschedule(job_id int8) RETURNS bool STRICT;
CREATE FUNCTION cron.unschedule(job_name text) RETURNS bool STRICT;
REVOKE EXECUTE ON FUNCTION cron.schedule_in_database, cron.alter_job FROM PUBLIC;
-- Dumps grant privileges on it.
CREATE FUNCTION cron.job_cache_invalidate() RETURNS trigger;
