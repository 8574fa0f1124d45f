-- Temporary procedures for a superuser's session in an application's database.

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

-- Runs a statement while the schemas contain only those extensions. An extension's script runs as the superuser,
-- and would call a function of the application that matches better than its own. No other session sees the
-- substitute schemas, because they are gone before the commit.
CREATE PROCEDURE pg_temp.run_isolated(statement text, schemas name[], visible name[]) LANGUAGE plpgsql AS $$
DECLARE
	original oid := (SELECT oid FROM pg_namespace WHERE nspname = schemas[1]);
	substitute oid;
	intruder text;
BEGIN
	IF cardinality(schemas) = 0 THEN
		EXECUTE statement;
		RETURN;
	END IF;
	EXECUTE format('ALTER SCHEMA %I RENAME TO %I; CREATE SCHEMA %1$I', schemas[1], gen_random_uuid());
	substitute := quote_ident(schemas[1])::regnamespace;
	CALL pg_temp.move_extensions(visible, original, substitute);
	SELECT pg_describe_object(classid, objid, 0) INTO intruder FROM pg_depend d JOIN pg_shdepend s USING (classid, objid)
		WHERE d.refclassid = 'pg_namespace'::regclass AND d.refobjid = substitute AND classid <> 'pg_extension'::regclass
			AND s.deptype = 'o' AND s.dbid = (SELECT oid FROM pg_database WHERE datname = current_database());
	IF FOUND THEN
		RAISE 'the application''s % is part of an extension: remove it with ALTER EXTENSION ... DROP', intruder;
	END IF;
	CALL pg_temp.run_isolated(statement, schemas[2:], visible);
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
	FOR c IN SELECT * FROM pg_class WHERE oid = ANY (e.extconfig) LOOP
		EXECUTE format('GRANT USAGE ON SCHEMA %s TO %s; GRANT %s ON %s TO %2$s', c.relnamespace::regnamespace, application,
			CASE c.relkind WHEN 'S' THEN 'ALL' ELSE 'SELECT, INSERT, UPDATE, DELETE' END, c.oid::regclass);
	END LOOP;
END $$;

-- Creates an extension in the schema home, or updates an older one to the wanted version. visible lists it and
-- those that it requires.
CREATE PROCEDURE pg_temp.ensure_extension(extension name, wanted text, home name, application name, trusted bool,
	visible name[]) LANGUAGE plpgsql AS $$
DECLARE
	present name[];
	creating bool;
	statement text;
	schemas name[];
	member regprocedure;
BEGIN
	-- The lock keeps the application from replacing one with a copy in a schema that isn't isolated.
	present := ARRAY(SELECT extname FROM pg_extension WHERE extname = ANY (visible) FOR UPDATE);
	IF NOT visible <@ (present || extension) THEN
		RAISE 'a required extension was dropped concurrently';
	END IF;
	creating := extension <> ALL (present);
	IF creating THEN
		IF to_regnamespace(quote_ident(home)) IS NULL THEN
			EXECUTE format('CREATE SCHEMA %I AUTHORIZATION %I', home, application);
		END IF;
		statement := format('CREATE EXTENSION %I SCHEMA %I', extension, home);
	ELSIF wanted <> '' AND EXISTS (SELECT FROM pg_available_extensions a, pg_extension_update_paths(extension) p
		WHERE a.name = extension AND installed_version <> default_version AND p.source = installed_version
			AND p.target = wanted AND p.path IS NOT NULL) THEN
		statement := format('ALTER EXTENSION %I UPDATE TO %L', extension, wanted);
	END IF;
	IF statement IS NOT NULL THEN
		schemas := ARRAY(SELECT nspname FROM pg_namespace WHERE NOT trusted AND nspname <> 'pg_catalog'
			AND oid IN (SELECT extnamespace FROM pg_extension WHERE extname = ANY (visible))
			UNION SELECT home WHERE NOT trusted AND home <> 'pg_catalog' AND creating);
		CALL pg_temp.run_isolated(statement, schemas, visible);
	END IF;
	CALL pg_temp.give_extension(extension, quote_ident(application)::regrole);
	-- Before version 1.2, earthdistance needs a search path, so a restore couldn't create an index that uses it.
	FOR member IN SELECT p.oid FROM pg_extension e JOIN pg_depend ON refobjid = e.oid JOIN pg_proc p ON p.oid = objid
		WHERE extname = extension AND (extname, extversion) = ('earthdistance', '1.1') AND creating LOOP
		EXECUTE format('ALTER FUNCTION %s SET search_path = %s', member,
			(SELECT string_agg(quote_ident(s), ', ') FROM unnest(schemas) s));
	END LOOP;
END $$;
