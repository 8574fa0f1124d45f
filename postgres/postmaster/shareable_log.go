package postmaster

import (
	"regexp"
	"strings"
)

var (
	// serverMessage matches the messages of the server's own processes, whose prefix names no user. Their
	// errors are left out, because a parallel worker's may quote a row.
	serverMessage = regexp.MustCompile(`^\S+ \S+ \S+ \[\d+\] (LOG|FATAL|PANIC):  `)
	// loggedQuery matches statements, which have that prefix too if log_line_prefix was changed.
	loggedQuery = regexp.MustCompile(`^(statement:|duration:|execute |AUDIT:)`)
)

// ShareableLog returns the lines of PostgreSQL's log that are about the server or a fault. The others
// may contain statements or rows.
func ShareableLog(log string) string {
	var kept strings.Builder
	for line := range strings.Lines(log) {
		_, text := parseLine(line)
		if serverMessage.MatchString(line) && !loggedQuery.MatchString(text) || len(faultsIn(line)) > 0 {
			kept.WriteString(line)
		}
	}
	return kept.String()
}
