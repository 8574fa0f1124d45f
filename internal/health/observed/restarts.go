package observed

// PostgresRestart is what a server's PostgreSQL only gets with its next start.
type PostgresRestart struct {
	// Reasons are from its configuration, and complete "it must restart to ...".
	Reasons       []string
	ReplacedFiles []string
}

// PostgresUninstalled is a running PostgreSQL whose Program no longer exists.
type PostgresUninstalled struct{ Program string }

// FailedSearch is a check that has no result, because it couldn't list what it judges.
type FailedSearch struct{ Err string }
