-- Temporary procedures for a superuser's session in an application's database.

SET search_path = pg_catalog;

-- The application's statements would queue up behind a longer wait. This never interrupts a commit.
SET lock_timeout = '3s';

-- Moves what the extensions have in one schema. That is safe even for those that aren't relocatable, because
-- the target takes over the source's name. ALTER EXTENSION refuses members in other schemas, so those are hidden.
CREATE PROCEDURE pg_temp.move_extensions(names name[], source regnamespace, target regnamespace)
LANGUAGE plpgsql AS $$
DECLARE
	e pg_extension;
BEGIN
	FOR e IN SELECT * FROM pg_extension WHERE extname = ANY (names) AND extnamespace = source LOOP
		UPDATE pg_extension SET extrelocatable = true WHERE oid = e.oid;
		UPDATE pg_depend SET deptype = '-' WHERE refclassid = 'pg_extension'::regclass AND refobjid = e.oid
			AND deptype = 'e' AND (pg_identify_object(classid, objid, 0)).schema <> source::text;
		EXECUTE format('ALTER EXTENSION %I SET SCHEMA %s', e.extname, target);
		UPDATE pg_depend SET deptype = 'e' WHERE deptype = '-';
		UPDATE pg_extension SET extrelocatable = e.extrelocatable WHERE oid = e.oid;
	END LOOP;
END $$;

-- Fails unless a superuser owns all that is in the schema. The application can add its own objects
-- to an extension that it owns. The owners come from each object's catalog, because pg_shdepend
-- omits built-in roles, and the application is a member of one: pg_database_owner. Only a superuser
-- can create the kinds of objects that have no owner.
CREATE PROCEDURE pg_temp.check_owners(namespace oid) LANGUAGE plpgsql AS $$
DECLARE
	kind record;
	intruder oid;
BEGIN
	FOR kind IN SELECT classid, attname, array_agg(objid) AS objects
		FROM pg_depend JOIN pg_attribute ON attrelid = classid AND attname LIKE '%owner'
		WHERE refclassid = 'pg_namespace'::regclass AND refobjid = namespace AND classid <> 'pg_extension'::regclass
		GROUP BY classid, attname
	LOOP
		EXECUTE format('SELECT oid FROM %s WHERE oid = ANY ($1) AND %I NOT IN (SELECT oid FROM pg_roles WHERE rolsuper)',
			kind.classid::regclass, kind.attname) INTO intruder USING kind.objects;
		IF intruder IS NOT NULL THEN
			RAISE 'the application''s % is part of an extension: remove it with ALTER EXTENSION ... DROP',
				pg_describe_object(kind.classid, intruder, 0);
		END IF;
	END LOOP;
END $$;

-- Runs a statement that runs an extension's script. PostGIS's scripts switch to the session's
-- initial search path or to the database's, and don't switch back. The application controls the
-- latter, so it is replaced with the former meanwhile.
CREATE PROCEDURE pg_temp.run_script(statement text) LANGUAGE plpgsql AS $$
DECLARE
	here oid := (SELECT oid FROM pg_database WHERE datname = current_database());
	saved text := (SELECT setting FROM pg_db_role_setting, unnest(setconfig) setting
		WHERE setdatabase = here AND setrole = 0 AND starts_with(setting, 'search_path='));
BEGIN
	EXECUTE format('ALTER DATABASE %I SET search_path = %s', current_database(),
		(SELECT reset_val FROM pg_settings WHERE name = 'search_path'));
	EXECUTE statement;
	SET search_path = pg_catalog;

	EXECUTE format('ALTER DATABASE %I RESET search_path', current_database());
	IF saved IS NOT NULL THEN
		UPDATE pg_db_role_setting SET setconfig = setconfig || saved WHERE setdatabase = here AND setrole = 0;
		IF NOT FOUND THEN
			INSERT INTO pg_db_role_setting VALUES (here, 0, ARRAY[saved]);
		END IF;
	END IF;
END $$;

-- Runs a statement while the schemas contain only those extensions. An extension's script runs as the superuser,
-- and would call a function of the application that matches better than its own. No other session sees the
-- substitute schemas, because they are gone before the commit.
CREATE PROCEDURE pg_temp.run_isolated(statement text, schemas name[], visible name[], substitutes oid[] = '{}')
LANGUAGE plpgsql AS $$
DECLARE
	original oid := (SELECT oid FROM pg_namespace WHERE nspname = schemas[1]);
	substitute oid;
BEGIN
	IF cardinality(schemas) = 0 THEN
		-- The script's search path has the extensions' present schemas, whatever they were called before.
		IF substitutes <> '{}' AND EXISTS (SELECT FROM pg_extension WHERE extname = ANY (visible)
			AND extnamespace <> ALL (substitutes) AND extnamespace <> 'pg_catalog'::regnamespace) THEN
			RAISE serialization_failure USING MESSAGE = 'an extension was moved concurrently';
		END IF;
		CALL pg_temp.run_script(statement);
		RETURN;
	END IF;

	-- In a search path, "$user" stands for another schema. Quotes could break out of a script's strings.
	IF schemas[1] ~ '["$''\\]' THEN
		RAISE 'the name of the schema % is unsafe for extensions: rename it with ALTER SCHEMA', quote_ident(schemas[1]);
	END IF;

	EXECUTE format('ALTER SCHEMA %I RENAME TO %I; CREATE SCHEMA %1$I', schemas[1], gen_random_uuid());
	substitute := quote_ident(schemas[1])::regnamespace;
	CALL pg_temp.move_extensions(visible, original, substitute);
	CALL pg_temp.check_owners(substitute);

	CALL pg_temp.run_isolated(statement, schemas[2:], visible, substitutes || substitute);

	CALL pg_temp.move_extensions(visible, substitute, original);
	EXECUTE format('DROP SCHEMA %I; ALTER SCHEMA %s RENAME TO %1$I', schemas[1], original::regnamespace);
END $$;

-- Lets the application load its dumps, which comment on the extension and fill its configuration tables. As with
-- a trusted extension, the members remain the superuser's. There is no ALTER EXTENSION OWNER.
CREATE PROCEDURE pg_temp.give_extension(extension name, application regrole) LANGUAGE plpgsql AS $$
DECLARE
	here oid := (SELECT oid FROM pg_database WHERE datname = current_database());
	e pg_extension;
	c pg_class;
BEGIN
	SELECT * INTO STRICT e FROM pg_extension WHERE extname = extension;
	IF e.extowner <> application THEN
		UPDATE pg_extension SET extowner = application WHERE oid = e.oid;
		DELETE FROM pg_shdepend WHERE dbid = here AND classid = 'pg_extension'::regclass AND objid = e.oid;
		INSERT INTO pg_shdepend VALUES (here, 'pg_extension'::regclass, e.oid, 0, 'pg_authid'::regclass, application, 'o');
	END IF;
	FOR c IN SELECT * FROM pg_class WHERE oid = ANY (e.extconfig) OR (relkind = 'S' AND oid IN (
		SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND refclassid = classid
			AND refobjid = ANY (e.extconfig)))
	LOOP
		EXECUTE format('GRANT USAGE ON SCHEMA %s TO %s; GRANT %s ON %s TO %2$s', c.relnamespace::regnamespace, application,
			CASE c.relkind WHEN 'S' THEN 'ALL' ELSE 'SELECT, INSERT, UPDATE, DELETE' END, c.oid::regclass);
	END LOOP;
END $$;

-- Creates an extension in the schema home, or updates an older one to the wanted version. visible lists it and
-- those that it requires. The schemas are isolated while its script runs.
CREATE PROCEDURE pg_temp.ensure_extension(extension name, wanted text, home name, application name, schemas name[],
	visible name[]) LANGUAGE plpgsql AS $$
DECLARE
	present name[];
	creating bool;
	statement text;
	missing name;
	had_tiger_data bool := to_regnamespace('tiger_data') IS NOT NULL;
	member regprocedure;
BEGIN
	-- The lock keeps the application from replacing one with a copy in a schema that isn't isolated.
	present := ARRAY(SELECT extname FROM pg_extension WHERE extname = ANY (visible) FOR UPDATE);
	IF NOT visible <@ (present || extension) THEN
		RAISE serialization_failure USING MESSAGE = 'a required extension was dropped concurrently';
	END IF;

	creating := extension <> ALL (present);
	IF creating THEN
		statement := format('CREATE EXTENSION %I SCHEMA %I', extension, home);
	ELSIF wanted <> '' AND EXISTS (SELECT FROM pg_available_extensions
		WHERE name = extension AND installed_version <> default_version AND (wanted = default_version OR EXISTS (
			SELECT FROM pg_extension_update_paths(extension)
			WHERE source = installed_version AND target = wanted AND path IS NOT NULL))) THEN
		statement := format('ALTER EXTENSION %I UPDATE TO %L', extension, wanted);
	END IF;

	IF statement IS NOT NULL THEN
		FOR missing IN SELECT unnest(schemas || home) EXCEPT SELECT nspname FROM pg_namespace LOOP
			EXECUTE format('CREATE SCHEMA %I AUTHORIZATION %I', missing, application);
		END LOOP;
		CALL pg_temp.run_isolated(statement, schemas, visible);
	END IF;
	CALL pg_temp.give_extension(extension, quote_ident(application)::regrole);

	-- The script leaves an empty schema outside the extension, which a restore would fail to create.
	IF extension = 'postgis_tiger_geocoder' AND statement IS NOT NULL AND NOT had_tiger_data THEN
		DROP SCHEMA IF EXISTS tiger_data;
	END IF;

	-- Before version 1.2, earthdistance needs a search path, so a restore couldn't create an index that uses it.
	FOR member IN SELECT p.oid FROM pg_extension e JOIN pg_depend ON refobjid = e.oid JOIN pg_proc p ON p.oid = objid
		WHERE extname = extension AND (extname, extversion) = ('earthdistance', '1.1') AND creating LOOP
		EXECUTE format('ALTER FUNCTION %s SET search_path = %s', member,
			(SELECT string_agg(quote_ident(s), ', ') FROM unnest(schemas) s));
	END LOOP;
END $$;
