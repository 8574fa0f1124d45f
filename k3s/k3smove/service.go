package k3smove

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
)

const (
	k3sUnit, kineshimUnit = "k3s.service", "kineshim.service"
	// holdFile keeps k3s from starting in the middle of a move, also after a reboot.
	holdFile = "/etc/systemd/system/" + k3sUnit + ".d/shimctl-hold.conf"
	holdText = "# k3s can't start until this command has finished. If it was interrupted, run it again:\n#   %s\n" +
		"[Unit]\nAssertPathExists=!" + holdFile + "\n"

	pollInterval = 500 * time.Millisecond
	// apiTimeout limits one request to the API server.
	apiTimeout = 10 * time.Second
	// maxRestarts is how often k3s may exit while it starts. Once can be a lost leader election.
	maxRestarts = 2
)

func (h *Host) ctl(ctx context.Context, args ...string) (string, error) {
	if h.systemctl != nil {
		return h.systemctl(ctx, args...)
	}
	out, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	text := strings.TrimSpace(string(out))
	if err != nil {
		return "", fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, text)
	}
	return text, nil
}

// do runs systemctl once for each command.
func (h *Host) do(ctx context.Context, commands ...string) error {
	for _, command := range commands {
		if _, err := h.ctl(ctx, strings.Fields(command)...); err != nil {
			return err
		}
	}
	return nil
}

func (h *Host) property(ctx context.Context, name string) (string, error) {
	return h.ctl(ctx, "show", "--value", "--property="+name, k3sUnit)
}

// requireUnit returns an error unless systemd can start and stop k3s.
func (h *Host) requireUnit(ctx context.Context) error {
	if state, err := h.property(ctx, "LoadState"); err != nil || state != "loaded" {
		return refuse("this machine has no usable %s (%v). For other setups, see shimctl import and export, and "+
			"docs/start/migrate.md", k3sUnit, cmp.Or[any](err, state))
	}
	return nil
}

// k3sRuns also counts a k3s that exits at every start.
func (h *Host) k3sRuns(ctx context.Context) (bool, error) {
	state, err := h.property(ctx, "ActiveState")
	return state != "inactive" && state != "failed", err
}

// hold stops k3s, and keeps it from starting.
func (h *Host) hold(ctx context.Context, j *journal) error {
	path := filepath.Join(h.K3s.Root, holdFile)
	err := fsutil.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = fsutil.WriteDurably(path, fmt.Appendf(nil, holdText, j.command()), 0o644)
	}
	if err != nil {
		return err
	}
	h.say("Stopping k3s.")
	return h.do(ctx, "daemon-reload", "stop "+k3sUnit)
}

// release lets k3s start again.
func (h *Host) release(ctx context.Context) error {
	path := filepath.Join(h.K3s.Root, holdFile)
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_ = os.Remove(filepath.Dir(path)) // only if it is empty
	return h.do(ctx, "daemon-reload")
}

// start doesn't wait: k3s's unit has no timeout.
func (h *Host) start(ctx context.Context) error {
	h.say("Starting k3s.")
	return h.do(ctx, "enable "+k3sUnit, "start --no-block "+k3sUnit)
}

// awaitAPI waits until k3s is ready, or keeps exiting.
func (h *Host) awaitAPI(ctx context.Context) (apiAnswer, error) {
	ask := h.askAPI
	if ask == nil {
		ask = h.askLocalAPI
	}
	const seeLog = "see journalctl -u k3s"
	deadline, fewest := time.Now().Add(h.Wait), -1
	for {
		answer, notReady := ask(ctx)
		if notReady == nil {
			return answer, nil
		}
		text, err := h.property(ctx, "NRestarts")
		restarts, _ := strconv.Atoi(text) // an old systemd doesn't count them
		if fewest < 0 || restarts < fewest {
			fewest = restarts // the count is reset when the start job runs
		}
		switch {
		case err != nil:
			return answer, err
		case restarts-fewest > maxRestarts:
			return answer, errors.New("k3s exits at every start; " + seeLog)
		case time.Now().After(deadline):
			return answer, fmt.Errorf("timeout: k3s is not ready after %v (%w); %s", h.Wait, notReady, seeLog)
		}
		if !timers.Sleep(ctx, pollInterval) {
			return answer, ctx.Err()
		}
	}
}

// apiAnswer is what a ready API server says about its datastore.
type apiAnswer struct {
	uid      string
	revision int64
}

func (h *Host) apiPort() string {
	return h.K3s.APIPort()
}

// askLocalAPI reads the certificates each time, because a starting k3s may replace them.
func (h *Host) askLocalAPI(ctx context.Context) (answer apiAnswer, err error) {
	file := func(name string) string { return filepath.Join(h.K3s.ServerDir, name) }
	admin, err := tls.LoadX509KeyPair(file("tls/client-admin.crt"), file("tls/client-admin.key"))
	if err != nil {
		return answer, err
	}
	ca, err := os.ReadFile(file(k3sdata.ServerCAFile))
	if err != nil {
		return answer, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	client := http.Client{Timeout: apiTimeout, Transport: &http.Transport{DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{admin}, RootCAs: roots, MinVersion: tls.VersionTLS12}}}
	host := "127.0.0.1"
	if bind := net.ParseIP(h.K3s.Setting("bind-address")); bind != nil && !bind.IsUnspecified() {
		host = bind.String()
	}
	get := func(path string, into any) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet,
			"https://"+net.JoinHostPort(host, h.apiPort())+path, nil)
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			return fmt.Errorf("GET %s: %s", path, response.Status)
		}
		if into == nil {
			return nil
		}
		return json.NewDecoder(response.Body).Decode(into)
	}
	var list struct {
		Metadata struct {
			ResourceVersion int64 `json:",string"`
		}
		Items []struct{ Metadata struct{ UID string } }
	}
	if err := get("/readyz", nil); err != nil {
		return answer, err
	}
	if err := get("/api/v1/namespaces?fieldSelector=metadata.name%3Dkube-system", &list); err != nil {
		return answer, err
	}
	if len(list.Items) == 0 {
		return answer, errors.New("the namespace kube-system doesn't exist")
	}
	return apiAnswer{list.Items[0].Metadata.UID, list.Metadata.ResourceVersion}, nil
}
