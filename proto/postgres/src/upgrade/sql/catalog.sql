-- Prints ["table public.t in the database d", {"owner": DIGEST, ...}] for each object of a user.
-- Follows objects.sql.
--
-- An aspect must read the same in each version if the object is the same. So none has an expression: the
-- server prints those from their parse trees, differently in each version and after each load. And none has
-- the quotes of a name, because each version has its own keywords.
object AS (
    SELECT classid, objid, objsubid FROM (
        SELECT classid, objid, 0 AS objsubid FROM pg_depend WHERE objid >= 16384
        UNION
        SELECT classid, objid, 0 FROM ownership WHERE objid >= 16384
        UNION
        SELECT classid, objid, objsubid FROM privileged
        WHERE objid >= 16384 OR kind = 'd' OR (kind = 'n' AND objid = to_regnamespace('public'))
        UNION
        SELECT tableoid, oid, 0 FROM pg_extension
        UNION
        SELECT tableoid, oid, 0 FROM pg_authid WHERE rolname !~ '^pg_' AND current_database() = 'template1'
    ) found
    WHERE NOT EXISTS (SELECT FROM exempt WHERE (classid, objid) = (found.classid, found.objid))
      -- The definition of a table has its defaults, and large objects are counted with the rows.
      AND classid NOT IN ('pg_attrdef'::regclass, 'pg_largeobject'::regclass, 'pg_amop'::regclass,
                          'pg_amproc'::regclass)
),
definition (classid, objid, definition) AS (
    SELECT tableoid, oid, concat_ws(' ', relkind, relrowsecurity, relforcerowsecurity,
        CASE WHEN relkind = 'r' THEN concat(relpersistence, relreplident) END,
        -- The columns of a view get their types from its query. Those of a child table may get another
        -- order, and each version has its own rules for what else they inherit.
        (SELECT string_agg(concat_ws(' ', attname, attnotnull, translate(format_type(atttypid, atttypmod), '"', ''),
                                     CASE WHEN attinhcount = 0 THEN concat(atthasdef,
                                         to_jsonb(a) ->> 'attidentity', to_jsonb(a) ->> 'attgenerated') END),
                           ',' ORDER BY attname::text COLLATE "C")
         FROM pg_attribute a
         WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped AND relkind IN ('r', 'p', 'f', 'c')))
    FROM pg_class c WHERE oid >= 16384
    UNION ALL
    SELECT tableoid, oid, concat_ws(' ', prosecdef, provolatile, proisstrict, proleakproof, prosrc)
    FROM pg_proc WHERE oid >= 16384
    UNION ALL
    SELECT 'pg_type'::regclass, enumtypid, string_agg(enumlabel, ',' ORDER BY enumsortorder)
    FROM pg_enum GROUP BY enumtypid
    UNION ALL SELECT tableoid, oid, concat(contype, condeferrable, condeferred) FROM pg_constraint
    UNION ALL SELECT tableoid, oid, concat(tgtype, tgenabled) FROM pg_trigger
    UNION ALL SELECT tableoid, oid, concat(evtevent, evtenabled) FROM pg_event_trigger
    UNION ALL
    SELECT tableoid, oid, concat(polcmd, coalesce(to_jsonb(p) ->> 'polpermissive', 'true'),
        ARRAY(SELECT rolname::text COLLATE "C" FROM pg_roles WHERE oid = ANY (polroles) ORDER BY 1))
    FROM pg_policy p
    UNION ALL
    SELECT tableoid, oid, concat_ws(' ', pg_encoding_to_char(encoding), datistemplate, datconnlimit,
                                    coalesce(to_jsonb(d) ->> 'datlocprovider', 'c'))
    FROM pg_database d
    UNION ALL
    SELECT tableoid, oid, concat_ws(' ', rolsuper, rolinherit, rolcreaterole, rolcreatedb, rolcanlogin,
        rolreplication, rolbypassrls, rolconnlimit, to_json(rolvaliduntil AT TIME ZONE 'UTC'))
    FROM pg_authid
),
setting (classid, objid, aspect, value) AS (
    SELECT tableoid, oid, '', unnest(reloptions) FROM pg_class
    UNION ALL
    SELECT tableoid, oid, '', unnest(proconfig) FROM pg_proc
    UNION ALL
    SELECT 'pg_authid'::regclass, setrole, '', unnest(setconfig) FROM pg_db_role_setting WHERE setdatabase = 0
    UNION ALL
    SELECT 'pg_database'::regclass, setdatabase, coalesce(' of the role ' || rolname, ''), unnest(setconfig)
    FROM pg_db_role_setting LEFT JOIN pg_roles ON pg_roles.oid = setrole
),
-- The parts that an extension has given its own tables, and that its new version may lack. No catalog says
-- so, but they are from a transaction that has created or updated an extension.
scripted AS (
    SELECT part.classid, part.objid
    FROM pg_depend part JOIN provided ON (refclassid, refobjid) = (provided.classid, provided.objid)
    WHERE deptype = 'a' AND part.xmin::text IN (
        SELECT xmin::text FROM pg_depend WHERE deptype = 'e' UNION SELECT xmin::text FROM pg_extension)
),
aspect (classid, objid, objsubid, aspect, value) AS (
    SELECT classid, objid, 0, 'from an extension', '' FROM scripted
    UNION ALL
    SELECT classid, objid, 0, 'definition', definition FROM definition
    UNION ALL
    SELECT classid, objid, objsubid, 'owner', pg_get_userbyid(coalesce(privileged.owner, ownership.owner, 10))
    FROM object LEFT JOIN privileged USING (classid, objid, objsubid) LEFT JOIN ownership USING (classid, objid)
    UNION ALL
    -- From version 17 on, ALL includes MAINTAIN.
    SELECT classid, objid, objsubid, 'rights', ARRAY(
        SELECT DISTINCT concat(rolname, '=', privilege_type, is_grantable) COLLATE "C"
        FROM aclexplode(coalesce(acl, acldefault(kind, owner))) LEFT JOIN pg_roles ON oid = grantee
        WHERE privilege_type <> 'MAINTAIN' ORDER BY 1)::text
    FROM object JOIN privileged USING (classid, objid, objsubid)
    UNION ALL
    -- A load quotes and spaces the elements of a list anew.
    SELECT classid, objid, 0, 'setting ' || lower(split_part(value, '=', 1)) || aspect,
           translate(substr(value, strpos(value, '=')), ' "', '')
    FROM setting
    UNION ALL
    -- Version 9.6 can store a password as plain text, which a load hashes.
    SELECT tableoid, oid, 0, 'password', rolpassword FROM pg_authid WHERE rolpassword ~ '^(md5|SCRAM-)'
    UNION ALL
    SELECT 'pg_authid'::regclass, member, 0, 'membership in ' || pg_get_userbyid(roleid),
           concat(bool_or(admin_option),
                  bool_or(coalesce((to_jsonb(m) ->> 'inherit_option')::bool, rolinherit)),
                  bool_or(coalesce((to_jsonb(m) ->> 'set_option')::bool, true)))
    FROM pg_auth_members m JOIN pg_roles ON pg_roles.oid = member GROUP BY member, roleid
),
described AS (
    SELECT classid, objid, objsubid, json_object_agg(aspect, left(md5(value), 16)) AS aspects
    FROM object JOIN aspect USING (classid, objid, objsubid) GROUP BY classid, objid, objsubid
)
SELECT json_build_array(
    concat(type, ' ', translate(identity, '"', ''),
           CASE WHEN type NOT IN ('role', 'database') THEN ' in the database ' || current_database() END),
    aspects)
FROM described, pg_identify_object(classid, objid, objsubid);
