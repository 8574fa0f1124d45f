package health

const (
	DatabasesReadOnly Code = "databases_read_only"
	OutOfMemory       Code = "out_of_memory"
)

// isolationChecks are about the resources that applications' databases share with the datastore.
var isolationChecks = []Check{
	{Code: DatabasesReadOnly, Scope: EachServer, Impact: ApplicationsDown, Alarm: "disk", Grace: failover,
		Meaning: "The primary has stopped applications' writes, because either server is low on disk space.",
		Remedy:  "[Shrink a database, or free other space](../operate/operations.md#the-disk-is-nearly-full)."},
	{Code: OutOfMemory, Scope: EachServer, Impact: Notice,
		Meaning: "In the last 24 hours, the kernel killed a PostgreSQL process for lack of memory.",
		Remedy:  "Fix the query, which is in `postgres.log` there, or add memory."},
}
