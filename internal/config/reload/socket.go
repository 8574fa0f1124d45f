package reload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"kineshim/internal/netio/accept"
	"kineshim/internal/process/lifecycle"
)

// A reload is requested through a socket, because a signal can't return an error, and because
// SIGHUP stops all released versions, which may still be running after a package upgrade.
const (
	// SocketName is the socket's name in the data directory.
	SocketName    = "reload.sock"
	reloadRequest = "reload\n"
	// requestTimeout closes connections on which no request arrives.
	requestTimeout = 2 * time.Second
	// replyTimeout is below the 90 s after which systemd aborts a reload.
	replyTimeout = 80 * time.Second
)

// ErrNoService means that nothing listens on the socket.
var ErrNoService = errors.New("no service answers")

type reply struct {
	Outcome
	Error string `json:"error,omitempty"`
}

// Listen returns the component that serves reload requests. It must start after the daemon has
// locked the data directory. guard, if not nil, wraps the listener. A failure, as on a read-only
// disk, is only logged.
func (r *Reloader[T]) Listen(dataDir string, guard func(net.Listener) net.Listener) lifecycle.Component {
	return func(context.Context) (stop func() error, err error) {
		ln, err := listen(dataDir)
		if err != nil {
			r.o.Log.Warn("can't create the reload socket: configuration changes need a restart", "error", err)
			return nil, nil
		}
		if guard != nil {
			ln = guard(ln)
		}
		ctx, cancel := context.WithCancel(context.Background())
		loop := accept.Loop{
			Handle:  func(c net.Conn) { r.answer(ctx, c) },
			OnError: func(err error) bool { return !errors.Is(err, net.ErrClosed) },
		}
		var serving sync.WaitGroup
		serving.Go(func() { _ = loop.Run(ctx, ln) }) // it ends only when the socket is closed
		return func() error {
			cancel()
			ln.Close()
			serving.Wait()
			_ = os.Remove(filepath.Join(dataDir, SocketName)) // the next start replaces a leftover
			return nil
		}, nil
	}
}

func listen(dataDir string) (ln net.Listener, err error) {
	err = withSocketPath(dataDir, func(path string) error {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
		if err != nil {
			return err
		}
		l.SetUnlinkOnClose(false) // path is only valid during this call
		if err := os.Chmod(path, 0o600); err != nil {
			return errors.Join(err, l.Close())
		}
		ln = l
		return nil
	})
	return ln, err
}

// withSocketPath calls f with a path to the socket that fits into sockaddr_un, however long dataDir
// is.
func withSocketPath(dataDir string, f func(path string) error) error {
	dir, err := os.Open(dataDir)
	if err != nil {
		return err
	}
	defer dir.Close()
	return f(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), SocketName))
}

func (r *Reloader[T]) answer(ctx context.Context, c net.Conn) {
	defer c.Close()
	c.SetReadDeadline(time.Now().Add(requestTimeout))
	got := make([]byte, len(reloadRequest))
	_, err := io.ReadFull(c, got)
	if err != nil {
		return
	}

	var lines []string
	switch string(got) {
	case reloadRequest:
		lines, err = r.Reload(ctx)
	case rescanRequest:
	default:
		return
	}

	var result reply
	if err == nil {
		result.Outcome, err = r.rescan()
	}
	result.Lines = append(lines, result.Lines...)
	if err != nil {
		result.Error = err.Error()
	}
	c.SetWriteDeadline(time.Now().Add(requestTimeout))
	_ = json.NewEncoder(c).Encode(result) // the log has the outcome if the client is gone
}

// Request asks the daemon that uses dataDir to reload its file, and prints the outcome. fileErr is
// the error from reading that file for dataDir. It only counts if the daemon can't be found,
// because the daemon's flags may complete the file.
func Request(ctx context.Context, dataDir string, fileErr error, stdout io.Writer) error {
	c, err := dial(ctx, dataDir)
	if err != nil && fileErr != nil {
		return fmt.Errorf("nothing was changed: %w", fileErr)
	}
	if err != nil {
		return err
	}

	result, err := exchange(ctx, c, reloadRequest)
	for _, line := range result.Lines {
		fmt.Fprintln(stdout, line)
	}
	return err
}

func dial(ctx context.Context, dataDir string) (c net.Conn, err error) {
	err = withSocketPath(dataDir, func(path string) (err error) {
		c, err = (&net.Dialer{Timeout: replyTimeout}).DialContext(ctx, "unix", path)
		return err
	})

	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return nil, fmt.Errorf("%w at %s: it isn't running yet, or was started with "+
			"another data_dir. Restart it instead", ErrNoService, filepath.Join(dataDir, SocketName))
	case err != nil:
		return nil, fmt.Errorf("connect to %s: %w", filepath.Join(dataDir, SocketName), err)
	}
	return c, nil
}

// exchange sends the request, reads the reply, and closes the connection.
func exchange(ctx context.Context, c net.Conn, request string) (Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, replyTimeout)
	defer cancel()
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()

	var result reply
	_, err := io.WriteString(c, request)
	if err == nil {
		err = json.NewDecoder(c).Decode(&result)
	}
	if err != nil {
		return Outcome{}, fmt.Errorf("the service didn't report the outcome of the reload; see its log: %w", err)
	}

	if result.Error != "" {
		return result.Outcome, errors.New(result.Error)
	}
	return result.Outcome, nil
}
