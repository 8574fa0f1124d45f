package health

const (
	DatabasesReadOnly    Code = "databases_read_only"
	DatabaseRefused      Code = "database_refused"
	DatabaseDisconnected Code = "database_disconnected"
	OutOfMemory          Code = "out_of_memory"
)

// isolationChecks are about the resources that applications' databases share with the datastore.
var isolationChecks = []Check{
	{Code: DatabasesReadOnly, Scope: EachServer, Impact: ApplicationsDown, Alarm: "disk", Grace: failover,
		Meaning: "The primary has stopped applications' writes, because either server is low on disk space.",
		Remedy:  "[Shrink a database, or free other space](../operate/operations.md#the-disk-is-nearly-full)."},
	{Code: DatabaseRefused, Scope: EachServer, Impact: Attention, Alarm: "health",
		Meaning: "An application keeps exhausting something that all databases share, so its connections are refused " +
			"for up to five minutes at a time.",
		Remedy: "[Fix the application](../reference/postgresql.md#what-databases-share)."},
	{Code: DatabaseDisconnected, Scope: EachServer, Impact: Notice,
		Meaning: "In the last 24 hours, an application was disconnected, because it filled PostgreSQL's lock table or " +
			"its notification queue.",
		Remedy: "[Fix the application](../reference/postgresql.md#what-databases-share)."},
	{Code: OutOfMemory, Scope: EachServer, Impact: Notice,
		Meaning: "In the last 24 hours, the kernel killed a PostgreSQL process for lack of memory.",
		Remedy:  "Fix the query, which is in `postgres.log` there, or add memory."},
}
