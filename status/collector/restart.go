package collector

import (
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/words"
)

// WithRestart adds the result of RestartNeeded for a server's etcd clients to the one for its PostgreSQL, which
// the report may lack. It passes only if both do.
func WithRestart(r health.Report, clients health.Condition) health.Report {
	i := slices.IndexFunc(r, func(c health.Condition) bool { return c.Code == healthcode.RestartNeeded })
	switch {
	case clients.Status == health.OK:
		return r
	case i < 0:
		return append(slices.Clone(r), clients)
	}

	merged := slices.Clone(r)
	if !r[i].Fails() {
		merged[i] = clients
	} else if clients.Fails() {
		postgres := words.SayOne(r[i])
		merged[i] = words.SayOne(clients).Because(postgres.Details...).Do(postgres.Remedy...).OrElse(postgres.Fallbacks...)
	}
	return merged
}
