-- Prints statements that put the first rows of each table into the schema of a trial, and then refresh its
-- materialized views. A function in an index, a constraint or a view runs only for a row.
--
-- A sample may break any rule about the data, such as a view's division by a count. So only those errors
-- count that the rest of the rows would not cure: the classes 42 (a missing object or right), 3F (a missing
-- schema), 0A (a removed feature), 58 (a missing file) and 08 (a server that is out of reach).

-- The server is in use, so a table may be locked or gone by now. It then has no sample.
\set ON_ERROR_STOP off
SET lock_timeout = '1s';
SET statement_timeout = '10s';

-- A load creates the triggers and rules after the rows.
SELECT $$
    UPDATE pg_trigger SET tgenabled = 'D';
    UPDATE pg_event_trigger SET evtenabled = 'D';
    UPDATE pg_rewrite SET ev_enabled = 'D' WHERE rulename <> '_RETURN';
    CREATE FUNCTION pg_temp.attempt(relation text, statement text) RETURNS void LANGUAGE plpgsql AS '
    BEGIN
        IF to_regclass(relation) IS NOT NULL THEN EXECUTE statement; END IF;
    EXCEPTION WHEN OTHERS THEN
        IF left(SQLSTATE, 2) IN (''42'', ''3F'', ''0A'', ''58'', ''08'') THEN
            RAISE ''%, in %'', SQLERRM, relation;
        END IF;
    END';$$;

SELECT format(
    $$SELECT format('SELECT pg_temp.attempt(%%L, %%L);', %1$L, %2$L || array_to_string(ARRAY[%3$s], ',') || ')')
      FROM (SELECT * FROM ONLY %1$s LIMIT 100) sample WHERE 0::bigint + %4$s < 65536$$,
    c.oid::regclass,
    format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE VALUES (', c.oid::regclass,
           string_agg(quote_ident(attname), ',' ORDER BY attnum)),
    string_agg(format($$format('%%L', sample.%I)$$, attname), ',' ORDER BY attnum),
    string_agg(format('coalesce(pg_column_size(sample.%I), 0)', attname), ' + '))
FROM pg_class c JOIN pg_attribute a ON attrelid = c.oid
WHERE relkind = 'r' AND relpersistence <> 't' AND c.oid >= 16384 AND attnum > 0 AND NOT attisdropped
  AND coalesce(to_jsonb(a) ->> 'attgenerated', '') = ''
  AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = (c.tableoid, c.oid, 'e'))
GROUP BY c.oid ORDER BY c.oid \gexec

SELECT format('SELECT pg_temp.attempt(%L, %L);', oid::regclass, 'REFRESH MATERIALIZED VIEW ' || oid::regclass)
FROM pg_class c WHERE relkind = 'm' AND relispopulated
  AND NOT EXISTS (SELECT FROM pg_depend WHERE (classid, objid, deptype) = (c.tableoid, c.oid, 'e'))
ORDER BY oid;
