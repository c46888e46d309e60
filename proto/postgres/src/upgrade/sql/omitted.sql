-- Prints the statements for what a dump omits without a warning. Follows objects.sql.
--
-- A dump has only CREATE EXTENSION for all objects of an extension, and nothing for those of initdb. So they
-- would belong to the first superuser, and lack some of their rights.
adopted AS (
    SELECT * FROM provided
    UNION
    -- Before version 15, a dump treats it as one of initdb's.
    SELECT tableoid, oid FROM pg_namespace WHERE nspname = 'public'
    UNION
    -- The new version of an extension may open the schema that it is in, as PostGIS does with `topology`.
    SELECT 'pg_namespace'::regclass::oid, extnamespace FROM pg_extension WHERE extnamespace >= 16384
    EXCEPT
    SELECT * FROM implicit
),
named AS (
    SELECT classid, objid, replace(type, '-', ' ') AS type, identity
    FROM adopted, pg_identify_object(classid, objid, 0)
),
granted AS (
    SELECT type, identity, owner, kind, acl,
           CASE WHEN kind = 'r' THEN 'table' WHEN kind = 'S' THEN 'foreign server'
                WHEN type = 'aggregate' THEN 'function' ELSE type END || ' ' || identity AS target
    FROM named JOIN privileged USING (classid, objid) WHERE objsubid = 0
),
change (step, statement) AS (
    -- A sequence follows its table, and cannot go first.
    SELECT CASE type WHEN 'sequence' THEN 2 ELSE 1 END,
           format('ALTER %s %s OWNER TO %I', replace(type, 'statistics object', 'statistics'), identity,
                  pg_get_userbyid(owner))
    FROM named JOIN ownership USING (classid, objid)
    UNION ALL
    SELECT 3, format('GRANT %s ON %s TO %I%s', privilege_type, target, pg_get_userbyid(grantee),
                     CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)
    FROM granted, aclexplode(acl) WHERE grantee >= 16384 AND grantee <> owner
    UNION ALL
    SELECT 3, format('REVOKE %s ON %s FROM %I', usual.privilege_type, target, pg_get_userbyid(owner))
    FROM granted, aclexplode(acldefault(kind, owner)) usual
    WHERE owner >= 16384 AND usual.grantee = owner AND acl IS NOT NULL AND NOT EXISTS (
        SELECT FROM aclexplode(acl) WHERE grantee = owner AND privilege_type = usual.privilege_type)
    UNION ALL
    SELECT 3, format('REVOKE %s ON %s FROM PUBLIC', privilege, target)
    FROM granted JOIN (VALUES ('n', 'USAGE'), ('n', 'CREATE'), ('r', 'SELECT')) usual (letter, privilege)
         ON kind::text = letter
    WHERE (kind = 'n' OR (identity ~ '^information_schema\.' AND acl IS NOT NULL)) AND NOT EXISTS (
        SELECT FROM aclexplode(acl) WHERE grantee = 0 AND privilege_type = privilege)
),
statement (step, statement) AS (
    -- These statements are no work of a user, whose event triggers must not record them.
    SELECT 0, 'SET session_replication_role = replica'
    UNION ALL
    -- The new version of an extension may lack an object.
    SELECT step, format('DO %L', format(
        'BEGIN EXECUTE %L; EXCEPTION WHEN undefined_function OR undefined_object OR undefined_table
         OR invalid_schema_name OR wrong_object_type THEN END', statement))
    FROM change
    UNION ALL
    -- No command changes the owner of an extension, who alone may update or drop it.
    SELECT 4, format(
        'WITH changed AS (UPDATE pg_extension SET extowner = %L::regrole WHERE extname = %L AND extowner = 10
                          RETURNING tableoid, oid, extowner)
         INSERT INTO pg_shdepend (dbid, classid, objid, objsubid, refclassid, refobjid, deptype)
         SELECT d.oid, changed.tableoid, changed.oid, 0, ''pg_authid''::regclass, extowner, ''o''
         FROM changed, pg_database d WHERE datname = current_database()',
        quote_ident(pg_get_userbyid(extowner)), extname)
    FROM pg_extension WHERE extowner >= 16384
    UNION ALL
    SELECT 4, 'DROP SCHEMA IF EXISTS public' WHERE to_regnamespace('public') IS NULL
    UNION ALL
    -- The settings of ALTER ROLE ALL. That command would take a list for one element.
    SELECT 4, format('INSERT INTO pg_db_role_setting VALUES (0, 0, %L)', setconfig)
    FROM pg_db_role_setting WHERE setdatabase = 0 AND setrole = 0 AND current_database() = 'template1'
)
SELECT statement || ';' FROM statement ORDER BY step;
