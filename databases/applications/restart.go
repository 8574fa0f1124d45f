package applications

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/postgres/postmaster"
)

// replacedEvery is the interval of searches for replaced files, which read each process's memory map.
const replacedEvery = 30 * time.Second

// replacedFiles is the result of one search.
type replacedFiles struct {
	at         time.Time
	postmaster *postmaster.Child
	names      []string
	err        error
	// uninstalled is the path of the server's program if that no longer exists. A restart would fail.
	uninstalled string
}

// searchReplaced returns the last result, or a new one if that is due.
func (p *Packages) searchReplaced() *replacedFiles {
	child := p.Postgres.Process.Last()
	last := p.replaced.Load()
	if last != nil && last.postmaster == child && time.Since(last.at) < replacedEvery {
		return last
	}

	found := &replacedFiles{at: time.Now(), postmaster: child}
	found.names, found.err = p.Postgres.Process.ReplacedFiles()

	program := filepath.Join(p.Postgres.Runner.BinDir(), "postgres")
	if _, err := os.Stat(program); len(found.names) > 0 && errors.Is(err, fs.ErrNotExist) {
		found.uninstalled = program
	}

	p.replaced.Store(found)
	return found
}

// RestartCondition returns the result of the check RestartNeeded. It doesn't block.
func (p *Packages) RestartCondition() health.Condition {
	replaced := p.replaced.Load()
	if replaced == nil {
		return health.Unsure(healthcode.RestartNeeded, p.Node, nil)
	}

	reasons := p.Postgres.Conf.RestartReasons()

	// Root without CAP_SYS_PTRACE, as in a container, can never search. An alarm for one of the other
	// reasons must still end there.
	cannotSearch := errors.Is(replaced.err, fs.ErrPermission)

	switch {
	case replaced.uninstalled != "": // PackageMissing has the remedy
		return health.Unsure(healthcode.RestartNeeded, p.Node, observed.PostgresUninstalled{Program: replaced.uninstalled})
	case len(reasons) > 0 || len(replaced.names) > 0:
		return health.Fail(healthcode.RestartNeeded, p.Node,
			observed.PostgresRestart{Reasons: reasons, ReplacedFiles: replaced.names})
	case replaced.err == nil || cannotSearch:
		return health.Pass(healthcode.RestartNeeded, p.Node)
	}
	return health.Unsure(healthcode.RestartNeeded, p.Node,
		observed.CheckError{Err: "search for replaced files: " + replaced.err.Error()})
}
