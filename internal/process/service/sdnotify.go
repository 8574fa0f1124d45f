package service

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// heartbeatsPerWatchdog is the number of heartbeats within WatchdogSec. systemd asks for at
	// least two; with four, two may be lost.
	heartbeatsPerWatchdog = 4
	// sendTimeout limits the wait for space in systemd's queue, for messages that must not be lost.
	sendTimeout = 5 * time.Second
)

// Notifier sends notifications to systemd; see sd_notify(3). Its methods are safe for concurrent
// use, and do nothing without systemd.
type Notifier struct {
	log *slog.Logger
	// fd is a datagram socket; -1 without systemd.
	fd int
	to unix.Sockaddr
	// watchdog is WatchdogSec; 0: the watchdog is off.
	watchdog time.Duration

	mu sync.Mutex // guards the fields below
	// lastHeartbeat is when the last heartbeat was sent. extended means that systemd was told to
	// wait longer than watchdog for the next one.
	lastHeartbeat time.Time
	extended      bool
	status        string
}

// NewNotifier reads the environment variables that systemd has set, and removes them, so that
// children can't send notifications for this process. A PostgreSQL that is built with systemd
// support would.
func NewNotifier(log *slog.Logger) *Notifier {
	n := &Notifier{log: log, fd: -1}
	socket, usec, pid := os.Getenv("NOTIFY_SOCKET"), os.Getenv("WATCHDOG_USEC"), os.Getenv("WATCHDOG_PID")
	for _, v := range []string{"NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"} {
		os.Unsetenv(v)
	}
	if socket == "" {
		return n
	}
	if !strings.HasPrefix(socket, "/") && !strings.HasPrefix(socket, "@") {
		log.Warn("can't send notifications to systemd", "error", fmt.Errorf("NOTIFY_SOCKET=%s is not a unix socket", socket))
		return n
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err == nil {
		bound := unix.NsecToTimeval(int64(sendTimeout))
		err = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &bound)
	}
	if err != nil {
		log.Warn("can't send notifications to systemd", "error", err)
		return n
	}
	n.fd, n.to = fd, &unix.SockaddrUnix{Name: socket}
	if us, err := strconv.ParseInt(usec, 10, 64); err == nil && us > 0 && (pid == "" || pid == strconv.Itoa(os.Getpid())) {
		n.watchdog = time.Duration(us) * time.Microsecond
	}
	return n
}

// Ready reports that the process has started. Calling it again is harmless.
func (n *Notifier) Ready() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.send(0, "READY=1")
}

// Status sets the status line in `systemctl status`. It doesn't send the same line twice.
func (n *Notifier) Status(line string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if line == n.status {
		return
	}
	if n.send(0, "STATUS="+strings.ReplaceAll(line, "\n", " ")) {
		n.status = line
	}
}

// Stopping reports that the process is stopping, and how long that may take.
func (n *Notifier) Stopping(within time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.send(0, "STOPPING=1", usec("EXTEND_TIMEOUT_USEC", within))
}

// ExtendWatchdog allows the next heartbeat to be later, for example while the process is stopping.
// Afterwards the usual interval applies again.
func (n *Notifier) ExtendWatchdog(within time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.watchdog > 0 && within > n.watchdog && n.send(0, usec("WATCHDOG_USEC", within)) {
		n.extended = true
	}
}

// Heartbeat pings the systemd watchdog. Call it from the loop that systemd should watch, on every
// iteration. It sends only as many pings as are needed, and never blocks.
func (n *Notifier) Heartbeat() {
	if !n.mu.TryLock() {
		return // another message is being sent; the next iteration comes soon
	}
	defer n.mu.Unlock()
	if n.watchdog == 0 || !n.extended && time.Since(n.lastHeartbeat) < n.watchdog/heartbeatsPerWatchdog {
		return
	}
	ping := []string{"WATCHDOG=1"}
	if n.extended {
		ping = []string{usec("WATCHDOG_USEC", n.watchdog), "WATCHDOG=1"}
	}
	if n.send(unix.MSG_DONTWAIT, ping...) {
		n.lastHeartbeat, n.extended = time.Now(), false
	}
}

// HeartbeatInterval returns how often Heartbeat must be called at least; 0: the watchdog is off.
func (n *Notifier) HeartbeatInterval() time.Duration { return n.watchdog / heartbeatsPerWatchdog }

// Close closes the socket.
func (n *Notifier) Close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.fd >= 0 {
		unix.Close(n.fd)
		n.fd = -1
	}
}

func usec(name string, d time.Duration) string {
	return name + "=" + strconv.FormatInt(d.Microseconds(), 10)
}

// send reports whether systemd got the message. A heartbeat that doesn't fit into systemd's queue
// isn't logged, because the next one follows soon. The caller holds mu.
func (n *Notifier) send(flags int, lines ...string) bool {
	if n.fd < 0 {
		return false
	}
	err := unix.Sendto(n.fd, []byte(strings.Join(lines, "\n")), flags|unix.MSG_NOSIGNAL, n.to)
	if err != nil && (flags&unix.MSG_DONTWAIT == 0 || !errors.Is(err, unix.EAGAIN)) {
		n.log.Warn("sending a notification to systemd failed", "what", lines[0], "error", err)
	}
	return err == nil
}
