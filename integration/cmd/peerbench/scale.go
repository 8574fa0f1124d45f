package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
)

const (
	// scaledSettingsSQL leaves 128 buffers unscaled, for catalogs and the indexes' upper pages.
	scaledSettingsSQL = `SELECT json_object_agg(name, greatest(min_val::int, (setting::int - fixed) / $1 + fixed)::text)
		FROM pg_settings JOIN (VALUES ('shared_buffers', 128), ('checkpoint_timeout', 0), ('autovacuum_naptime', 0))
		AS scaled (name, fixed) USING (name)`
	scaledThresholdsSQL = `SELECT string_agg(format('%s%s = %s',
			CASE c.relkind WHEN 't' THEN 'toast.' END, option_name, option_value::int / $1), ', ')
		FROM pg_class k, pg_class c, pg_options_to_table(c.reloptions)
		WHERE k.oid = 'kine'::regclass AND c.oid IN (k.oid, k.reltoastrelid) AND option_name LIKE '%threshold'`
)

// scale divides PostgreSQL's periods and sizes, and restarts the cluster. It begins with the values
// in effect, so that it follows each version's defaults.
func (h *shim) scale(ctx context.Context, by int) error {
	conn, err := h.connect(ctx, h.c.Primary(ctx))
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	var scaled map[string]string
	var thresholds string
	err = conn.QueryRow(ctx, "SELECT ("+scaledSettingsSQL+"), ("+scaledThresholdsSQL+")", by).Scan(&scaled, &thresholds)
	if err != nil {
		return fmt.Errorf("scale the settings: %w", err)
	}
	if err := execute(ctx, conn, "ALTER TABLE kine SET ("+thresholds+")"); err != nil {
		return err
	}
	if err := errors.Join(h.c.StopAll(ctx), h.c.Abandon()); err != nil {
		return err
	}
	maps.Copy(h.settings, scaled)
	return h.start(ctx, h.c.Dir())
}
