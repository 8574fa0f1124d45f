package admin_test

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/admin"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/testenv"
)

func TestTerminateWorkers_AbortsTheStatement(t *testing.T) {
	for name, statement := range map[string]string{"sort": parallelSort, "hash join": parallelHashJoin} {
		t.Run(name, func(t *testing.T) {
			_, conn, result := spillingSession(t, statement)
			Check(t, "terminate", admin.TerminateWorkers([]int{int(conn.PID())}))

			const adminShutdown = "57P01"
			if err := result.Close(); pgsession.SQLState(err) != adminShutdown {
				t.Errorf("the statement returned %v; want SQLSTATE %s", err, adminShutdown)
			}
			Check(t, "use the leader, which must get no signal", pgsession.Execute(Context(t), conn, "SELECT"))
		})
	}
}

func TestTerminateWorkers_SparesOtherSessions(t *testing.T) {
	a, _, result := spillingSession(t, parallelSort)
	other := a.Session(Context(t), postgres.Database)

	Check(t, "terminate", admin.TerminateWorkers([]int{int(other.PID())}))
	Check(t, "finish the statement", result.Close())
}

func TestTerminateWorkers_SparesAnotherServersWorkers(t *testing.T) {
	_, conn, _ := spillingSession(t, parallelSort)

	title := fmt.Sprintf("postgres: parallel worker for PID %d", conn.PID())
	foreign := exec.Command("bash", "-c", "read")
	foreign.Args[0] = title
	_, err := foreign.StdinPipe()
	Check(t, "keep it waiting", err)

	Check(t, "start a process with a worker's title", foreign.Start())
	testenv.Until(t, "it has its title", func() bool {
		cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", foreign.Process.Pid))
		return strings.HasPrefix(string(cmdline), title)
	})

	Check(t, "terminate", admin.TerminateWorkers([]int{int(conn.PID())}))

	// The first fatal signal determines the exit status.
	Check(t, "kill", foreign.Process.Kill())
	err = foreign.Wait()
	if status := foreign.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGKILL {
		t.Errorf("another server's worker ended with %v", err)
	}
}
