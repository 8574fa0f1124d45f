// Package unitstatus explains why a systemd service doesn't respond, from the state of its unit and
// from its journal.
package unitstatus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"kineshim/internal/process/service"
)

// queryTimeout limits systemctl and journalctl together. The journal may be on a failing disk.
const queryTimeout = 3 * time.Second

// Service is one of our systemd services.
type Service struct {
	// Name is the name of both the unit and its program.
	Name string
	// Config is the file without which the unit doesn't start. Setup are the commands that create it.
	Config, Setup string
}

// Explanation is why a service doesn't respond. The zero value means that systemd doesn't know.
type Explanation struct {
	// Text may have several lines, and ends with what to do.
	Text string
	// Failing means that the service should be running, and can't.
	Failing bool
}

var properties = []string{
	"LoadState", "LoadError", "ActiveState", "SubState", "Result", "NRestarts", "StatusText",
	"ConditionResult", "ConditionTimestampMonotonic",
}

// Explain returns why the service doesn't respond. It returns the zero value if the service is
// running normally, or if systemd doesn't manage it.
func (s Service) Explain(ctx context.Context) Explanation {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	unit, err := service.ShowUnit(ctx, s.unit(), properties...)
	if err != nil {
		return Explanation{} // the caller reports its own connection error
	}
	_, err = os.Stat(s.Config)
	return s.explain(unit, !errors.Is(err, fs.ErrNotExist),
		sync.OnceValue(func() journal { return readJournal(ctx, s.unit()) }))
}

func (s Service) unit() string { return s.Name + ".service" }

func (s Service) explain(unit map[string]string, configured bool, read func() journal) Explanation {
	say := func(failing bool, state, detail, remedy string) Explanation {
		text := s.unit() + " " + state
		if detail != "" {
			text += ":\n  " + strings.ReplaceAll(detail, "\n", "\n  ")
		}
		return Explanation{strings.TrimSuffix(text+"\n"+remedy, "\n"), failing}
	}
	seeLog, start := "Its log: sudo journalctl -u "+s.Name, "To start it: sudo systemctl start "+s.Name
	load, active := unit["LoadState"], unit["ActiveState"]
	// Between two failures, a service is starting or cleaning up.
	restarting := unit["SubState"] == "auto-restart" || unit["SubState"] == "auto-restart-queued" ||
		active == "activating" && cmp.Or(unit["NRestarts"], "0") != "0" ||
		active == "deactivating" && unit["Result"] != "success"
	switch {
	case load == "" || load == "not-found" || active == "active" || active == "reloading":
		return Explanation{}
	case load == "masked":
		return say(false, "is masked", "",
			fmt.Sprintf("To start it: sudo systemctl unmask %s && sudo systemctl start %[1]s", s.Name))
	case load != "loaded":
		return say(true, "can't be loaded", cmp.Or(read().lastFromSystemd(), unit["LoadError"]),
			"Check the unit and its overrides: systemctl cat "+s.Name)
	case restarting:
		return say(true, "has failed, and systemd is restarting it", cmp.Or(read().lastFailure(s.Name), unit["Result"]),
			seeLog)
	case active == "activating":
		return say(false, "is starting", unit["StatusText"], "")
	case active == "deactivating":
		return say(false, "is stopping", "", "")
	case !configured:
		return say(false, "doesn't start, because "+s.Config+" doesn't exist", "",
			"Restore that file, or set up this machine with "+s.Setup)
	case read().dependencyFailed():
		return say(true, "was not started, because a unit that it requires has failed", "",
			"To find that unit: systemctl list-dependencies "+s.Name+"\n"+start)
	case unit["ConditionResult"] == "no" && cmp.Or(unit["ConditionTimestampMonotonic"], "0") != "0":
		return say(true, "was not started, because a condition of the unit wasn't met", read().lastFromSystemd(),
			"Its conditions: systemctl cat "+s.Name+"\n"+start)
	// Last, because the unit stays in this state if a later start is skipped.
	case active == "failed":
		return say(true, "has failed", cmp.Or(read().lastFailure(s.Name), unit["Result"]), seeLog+"\n"+start)
	}
	return say(false, "is stopped", "", start)
}
