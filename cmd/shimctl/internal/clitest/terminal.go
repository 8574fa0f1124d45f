package clitest

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
)

// Terminal is a pseudo-terminal: TTY is what shimctl gets, and the test holds the other end.
type Terminal struct {
	TTY   *os.File
	ptmx  *os.File
	shows *SyncBuffer
}

// OpenTerminal returns a Terminal that is closed with the test.
func OpenTerminal(t *testing.T) *Terminal {
	t.Helper()
	ptmx, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		testenv.Lacks(t, "pseudo-terminals: %v", err)
	}
	if err := unix.IoctlSetPointerInt(int(ptmx.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	n, err := unix.IoctlGetInt(int(ptmx.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	tty, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	term := &Terminal{TTY: tty, ptmx: ptmx, shows: &SyncBuffer{}}
	done := make(chan struct{})
	go func() {
		defer close(done)
		buf := make([]byte, 4096)
		for {
			n, err := ptmx.Read(buf)
			_, _ = term.shows.Write(buf[:n])
			if err != nil {
				return
			}
		}
	}()
	t.Cleanup(func() {
		_ = tty.Close() // the last close of the tty ends the read with EIO
		<-done
		_ = ptmx.Close()
	})
	return term
}

// Shown returns all that was written to the terminal.
func (t *Terminal) Shown() string { return t.shows.String() }

// Enter types a line.
func (t *Terminal) Enter(test *testing.T, line string) {
	test.Helper()
	if _, err := t.ptmx.WriteString(line + "\n"); err != nil {
		test.Fatal(err)
	}
}
