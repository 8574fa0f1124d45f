package pgproxy

import "context"

// awaitDatabase asks Config.Ready. It follows restrict, which makes the link known to CloseDatabase.
func (l *link) awaitDatabase(ctx context.Context) error {
	if l.relay.cfg.Ready == nil {
		return nil
	}
	return l.relay.cfg.Ready(ctx, databaseIn(*l.params.Load()))
}

// CloseDatabase closes all connections to a database. If Config.Ready has begun to refuse it, none
// remains. why is for the log.
func (r *Relay) CloseDatabase(database, why string) {
	r.cut(func(l *link) bool { return l.database == database }, why)
}
