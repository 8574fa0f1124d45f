package admin

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"syscall"

	"github.com/prometheus/procfs"

	"kineshim/postgres/postmaster"
)

var workerTitle = regexp.MustCompile(`^postgres: (?:\S+: )?parallel worker for PID (\d{1,9})`)

// TerminateWorkers terminates these sessions' parallel workers. Only the leader notices a closed
// connection, and it may be waiting for the disk that its workers fill. Workers never commit, so
// unlike a signal to the leader, this can't interrupt a wait for the standby.
//
// Temporary files don't identify the workers: shared ones are named after the leader.
func TerminateWorkers(sessions []int) error {
	postmasters := map[int]int{} // by session
	for _, session := range sessions {
		if parent := postmaster.ParentOf(session); parent != 0 {
			postmasters[session] = parent
		}
	}

	processes, err := procfs.AllProcs()
	for _, process := range processes {
		err = errors.Join(err, terminateIfWorker(process.PID, postmasters))
	}
	return err
}

func terminateIfWorker(pid int, postmasters map[int]int) error {
	// The handle comes before the checks, so that the signal can't reach a new process with this ID.
	process, err := os.FindProcess(pid)
	if err != nil {
		return err
	}
	defer process.Release()

	leader := sessionOf(pid)
	parent, isWanted := postmasters[leader]
	if leader == pid || !isWanted {
		return nil
	}

	// A PostgreSQL in a container has its own process IDs, so its titles may name the same leader.
	if postmaster.ParentOf(pid) != parent {
		return nil
	}

	if err := process.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("terminate parallel worker %d: %w", pid, err)
	}
	return nil
}

// sessionOf returns the leader of a parallel worker, and any other process itself. The title names
// the leader even if update_process_title is off.
func sessionOf(pid int) int {
	match := workerTitle.FindStringSubmatch(postmaster.TitleOf(pid))
	if match == nil {
		return pid
	}
	leader, _ := strconv.Atoi(match[1]) // it has only digits
	return leader
}
