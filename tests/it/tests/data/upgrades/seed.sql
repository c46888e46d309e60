-- Gives a database objects with random owners, rights and settings. Needs the roles of `carried.rs`, and
-- the variable `seed`.
SELECT setseed(hashtext(:'seed' || current_database()) / 2147483648.0);
CREATE FUNCTION pg_temp.pick(VARIADIC choices text[]) RETURNS text LANGUAGE sql
    AS 'SELECT choices[1 + floor(random() * cardinality(choices))::int]';
CREATE FUNCTION pg_temp.anyone() RETURNS text LANGUAGE sql
    AS $$ SELECT quote_ident(pg_temp.pick('app', 'reader', 'Night Shift', 'json')) $$;
CREATE FUNCTION pg_temp.setting() RETURNS text LANGUAGE sql AS $$ SELECT pg_temp.pick(
    'search_path = "Stock Room", public', 'search_path = "$user", json, public', 'timezone = ''Etc/GMT-3''',
    'work_mem = ''7MB''', 'datestyle = german, dmy', 'statement_timeout = ''1h''', 'shop.motto = ''a, "b"''') $$;

CREATE SCHEMA "Stock Room";
CREATE SCHEMA json;
CREATE TYPE json.size AS ENUM ('small', 'large');
CREATE TABLE "Stock Room".items (id serial PRIMARY KEY, size json.size, code varchar(9) CHECK (code IN ('a', 'b')));
CREATE TABLE json.old_items () INHERITS ("Stock Room".items);
CREATE TABLE public.sales (id int GENERATED ALWAYS AS IDENTITY, item int REFERENCES "Stock Room".items)
    PARTITION BY LIST (item);
CREATE TABLE public.other_sales PARTITION OF public.sales DEFAULT;
CREATE VIEW public.codes AS SELECT code, extract(year FROM now()) FROM "Stock Room".items;
CREATE SEQUENCE public.tickets;
CREATE FUNCTION public.price(int) RETURNS int LANGUAGE sql SECURITY DEFINER AS 'SELECT 1';
INSERT INTO "Stock Room".items (size, code) VALUES ('small', 'a');
SELECT lo_create(4590);
SELECT format('GRANT CREATE ON DATABASE %I TO %s; SET ROLE %2$s; CREATE EXTENSION pg_trgm SCHEMA public; RESET ROLE',
              current_database(), pg_temp.anyone()) \gexec

CREATE TEMPORARY VIEW objects (kind, name, privileges) AS VALUES
    ('DATABASE', quote_ident(current_database()), '{CONNECT,CREATE,TEMPORARY}'::text[]),
    ('SCHEMA', 'public', '{USAGE,CREATE}'),
    ('SCHEMA', '"Stock Room"', '{USAGE,CREATE}'),
    ('TYPE', 'json.size', '{USAGE}'),
    ('TABLE', '"Stock Room".items', '{SELECT,INSERT,ALL,"UPDATE (code)"}'),
    ('TABLE', 'json.old_items', '{SELECT,DELETE,ALL}'),
    ('TABLE', 'public.sales', '{SELECT,TRUNCATE,ALL}'),
    ('TABLE', 'public.codes', '{SELECT,"SELECT (code)"}'),
    ('SEQUENCE', 'public.tickets', '{USAGE,UPDATE}'),
    ('FUNCTION', 'public.price(int)', '{EXECUTE}'),
    ('FUNCTION', 'public.similarity(text, text)', '{EXECUTE}'),
    ('LARGE OBJECT', '4590', '{SELECT,UPDATE}');
SELECT format('ALTER %s %s OWNER TO %s', kind, name, pg_temp.anyone()) FROM objects
WHERE kind = 'DATABASE' OR random() < 0.7 \gexec

-- The server's own objects keep their owner.
SELECT format(pg_temp.pick('GRANT %s ON %s %s TO %s', 'GRANT %s ON %s %s TO %s WITH GRANT OPTION',
                           'GRANT %s ON %s %s TO PUBLIC', 'REVOKE %s ON %s %s FROM %s',
                           'REVOKE %s ON %s %s FROM PUBLIC'),
              pg_temp.pick(VARIADIC privileges), kind, name, pg_temp.anyone())
FROM (TABLE objects UNION ALL VALUES ('FUNCTION', 'pg_ls_dir(text)', '{EXECUTE}'::text[]),
                                     ('TABLE', 'pg_settings', '{SELECT}'),
                                     ('TABLE', 'information_schema.tables', '{SELECT}')) all_objects,
     generate_series(1, 4) \gexec

SELECT format('ALTER DATABASE %I SET %s', current_database(), pg_temp.setting()),
       format('ALTER ROLE %s IN DATABASE %I SET %s', pg_temp.anyone(), current_database(), pg_temp.setting()),
       format('ALTER ROLE %s SET %s', pg_temp.pick(pg_temp.anyone(), 'ALL'), pg_temp.setting()),
       format('ALTER FUNCTION public.price SET %s', pg_temp.setting()),
       format('ALTER DEFAULT PRIVILEGES FOR ROLE %s GRANT SELECT ON TABLES TO %s', pg_temp.anyone(), pg_temp.anyone())
FROM generate_series(1, 2) \gexec
SELECT format('ALTER DATABASE %I CONNECTION LIMIT %s', current_database(), pg_temp.pick('-1', '20', '50')),
       format('COMMENT ON DATABASE %I IS %L', current_database(), pg_temp.pick('ours', 'theirs')),
       format('GRANT %s TO %s', pg_temp.pick('pg_monitor', 'pg_signal_backend'), pg_temp.anyone()) \gexec
