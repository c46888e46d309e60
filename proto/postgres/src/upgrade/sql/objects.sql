-- The objects of one database, as the beginning of catalog.sql and omitted.sql.
--
-- One text serves all versions from 9.6 on. So the objects are found through their dependencies, which
-- also covers the catalogs of later versions, and a column that a version may lack is read from the JSON
-- of its row. An OID below 16384 is that of an object which initdb has made.

-- The compilation of so long a query would take longer than its run.
SELECT set_config(name, 'off', false) FROM pg_settings WHERE name = 'jit' \g /dev/null

WITH RECURSIVE
-- The parts that the server makes by itself, such as array types and NOT NULL constraints. Their names and
-- their number change between versions. Sequences and composite types have what a user gave them.
implicit AS (
    SELECT classid, objid FROM pg_depend WHERE deptype IN ('i', 'I', 'P', 'S') AND objsubid = 0
    UNION
    SELECT tableoid, oid FROM pg_constraint WHERE contype = 'n'
    EXCEPT
    SELECT tableoid, oid FROM pg_class WHERE relkind IN ('S', 'c')
),
-- The objects that come with the new image, in its own version of them.
provided AS (
    SELECT classid, objid FROM pg_depend WHERE deptype = 'e'
    UNION
    SELECT tableoid, oid FROM pg_namespace WHERE nspname = 'information_schema'
    UNION
    SELECT c.tableoid, c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE nspname = 'information_schema'
    UNION
    SELECT tableoid, oid FROM pg_tablespace
),
-- The objects that a dump rightly does not recreate as they are, with all that belongs to them.
--
-- The indexes, triggers, rules and constraints of a provided table are not exempt, because a dump omits
-- those that a user has added.
exempt AS (
    SELECT * FROM implicit
    UNION
    SELECT * FROM provided
    UNION
    SELECT tableoid, oid FROM pg_namespace WHERE nspname ~ '^pg_(toast_)?temp_'
    UNION
    SELECT classid, objid FROM pg_depend JOIN pg_namespace n ON (refclassid, refobjid) = (n.tableoid, n.oid)
    WHERE nspname ~ '^pg_temp_' OR nspname = 'information_schema'
    UNION
    SELECT 'pg_class'::regclass::oid, indexrelid FROM pg_index WHERE NOT indisvalid
    UNION
    SELECT part.classid, part.objid
    FROM exempt JOIN pg_depend part ON (refclassid, refobjid) = (exempt.classid, exempt.objid)
    WHERE deptype = 'i' OR (deptype = 'a' AND (exempt.classid, exempt.objid) NOT IN (SELECT * FROM provided))
),
-- The table has no row for an object of the first superuser.
ownership AS (
    SELECT classid, objid, refobjid AS owner FROM pg_shdepend
    WHERE deptype = 'o' AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database())
),
-- The objects that have rights. `kind` is the letter by which acldefault() knows them.
privileged (classid, objid, objsubid, owner, acl, kind) AS (
    SELECT tableoid, oid, 0, relowner, relacl, CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char"
    FROM pg_class WHERE relkind NOT IN ('i', 'I', 'c')
    UNION ALL
    SELECT c.tableoid, c.oid, attnum, relowner, attacl, 'c'
    FROM pg_attribute JOIN pg_class c ON c.oid = attrelid WHERE attacl IS NOT NULL AND NOT attisdropped
    UNION ALL SELECT tableoid, oid, 0, proowner, proacl, 'f' FROM pg_proc
    UNION ALL SELECT tableoid, oid, 0, typowner, typacl, 'T' FROM pg_type
    UNION ALL SELECT tableoid, oid, 0, nspowner, nspacl, 'n' FROM pg_namespace
    UNION ALL SELECT tableoid, oid, 0, lanowner, lanacl, 'l' FROM pg_language
    UNION ALL SELECT tableoid, oid, 0, fdwowner, fdwacl, 'F' FROM pg_foreign_data_wrapper
    UNION ALL SELECT tableoid, oid, 0, srvowner, srvacl, 'S' FROM pg_foreign_server
    UNION ALL SELECT tableoid, oid, 0, spcowner, spcacl, 't' FROM pg_tablespace
    UNION ALL SELECT tableoid, oid, 0, defaclrole, defaclacl, NULL FROM pg_default_acl
    UNION ALL
    SELECT tableoid, oid, 0, datdba, datacl, 'd' FROM pg_database WHERE datname = current_database()
),
