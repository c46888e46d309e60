-- Describes a database in sorted lines. It shares nothing with JACO's comparison: it reads no list of
-- rights, but asks the server what each role may do.
WITH who AS (
    SELECT rolname::text AS who FROM pg_roles WHERE rolname !~ '^pg_' UNION ALL SELECT 'public'
), what AS (
    SELECT privilege || suffix AS what, privilege
    FROM unnest('{CONNECT,CREATE,TEMPORARY,USAGE,SELECT,INSERT,UPDATE,DELETE,TRUNCATE,EXECUTE}'::text[]) privilege,
         unnest(ARRAY['', ' WITH GRANT OPTION']) suffix
), relations AS (
    SELECT * FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'S') AND (oid >= 16384 OR relname IN ('pg_settings', 'tables'))
), functions AS (
    SELECT * FROM pg_proc WHERE proname IN ('price', 'similarity') OR oid = 'pg_ls_dir(text)'::regprocedure
), lines (line) AS (
    SELECT concat_ws(' ', 'database', datname, pg_get_userbyid(datdba), datconnlimit, datistemplate, datcollate,
                     shobj_description(oid, 'pg_database')) FROM pg_database WHERE datname <> 'template0'
    UNION ALL SELECT concat_ws(' ', 'role', rolname, rolsuper, rolcanlogin, rolpassword) FROM pg_authid WHERE rolname !~ '^pg_'
    UNION ALL SELECT concat_ws(' ', 'member', who, rolname) FROM who, pg_roles
        WHERE rolname IN ('pg_monitor', 'pg_signal_backend', 'reader')
          AND CASE WHEN who <> 'public' THEN pg_has_role(who, rolname, 'MEMBER') END
    UNION ALL SELECT concat_ws(' ', 'setting', datname, rolname, replace(unnest(setconfig), '"json"', 'json'))
        FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase LEFT JOIN pg_roles r ON r.oid = setrole
    UNION ALL SELECT concat_ws(' ', 'extension', extname, pg_get_userbyid(extowner)) FROM pg_extension
    UNION ALL SELECT concat_ws(' ', 'schema', nspname, pg_get_userbyid(nspowner)) FROM pg_namespace WHERE nspname !~ '^pg_'
    UNION ALL SELECT concat_ws(' ', 'relation', relname, relkind, pg_get_userbyid(relowner)) FROM relations
    UNION ALL SELECT concat_ws(' ', 'type', typname, pg_get_userbyid(typowner)) FROM pg_type WHERE typtype = 'e'
    UNION ALL SELECT concat_ws(' ', 'large object', oid, pg_get_userbyid(lomowner)) FROM pg_largeobject_metadata
    UNION ALL SELECT concat_ws(' ', 'function', proname, pg_get_userbyid(proowner),
                               replace(array_to_string(proconfig, ';'), '"json"', 'json')) FROM functions
    UNION ALL SELECT concat_ws(' ', 'default', pg_get_userbyid(defaclrole), who) FROM pg_default_acl, who, pg_roles
        WHERE rolname = who AND defaclacl @> makeaclitem(pg_roles.oid, defaclrole, 'SELECT', false)
    UNION ALL SELECT concat_ws(' ', who, what, 'database', has_database_privilege(who, current_database(), what))
        FROM who, what WHERE privilege IN ('CONNECT', 'CREATE', 'TEMPORARY')
    UNION ALL SELECT concat_ws(' ', who, what, nspname, has_schema_privilege(who, oid, what))
        FROM who, what, pg_namespace WHERE privilege IN ('USAGE', 'CREATE') AND nspname !~ '^pg_'
    UNION ALL SELECT concat_ws(' ', who, what, relname, has_table_privilege(who, oid, what))
        FROM who, what, relations WHERE privilege IN ('SELECT', 'INSERT', 'UPDATE', 'DELETE', 'TRUNCATE')
    UNION ALL SELECT concat_ws(' ', who, what, relname, has_sequence_privilege(who, oid, what))
        FROM who, what, relations WHERE privilege = 'USAGE' AND relkind = 'S'
    UNION ALL SELECT concat_ws(' ', who, what, relname, attname, has_column_privilege(who, attrelid, attnum, what))
        FROM who, what, relations JOIN pg_attribute ON attrelid = oid
        WHERE privilege IN ('SELECT', 'UPDATE') AND attname = 'code'
    UNION ALL SELECT concat_ws(' ', who, what, proname, has_function_privilege(who, oid, what))
        FROM who, what, functions WHERE privilege = 'EXECUTE'
    UNION ALL SELECT concat_ws(' ', who, what, typname, has_type_privilege(who, oid, what))
        FROM who, what, pg_type WHERE privilege = 'USAGE' AND typtype = 'e'
)
SELECT line FROM lines ORDER BY line COLLATE "C";
