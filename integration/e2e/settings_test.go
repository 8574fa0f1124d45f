package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

func (r *rig) configFile(node string) string { return filepath.Join(r.Dir(), node+".yaml") }

func (r *rig) shimctlCommand(ctx context.Context, node string, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, shared.binaries.Shimctl, append([]string{"--socket", r.SocketPath(node)}, args...)...)
}

// prints returns an error unless the command exits with the code, and prints all parts.
func prints(cmd *exec.Cmd, code int, parts ...string) error {
	out, err := cmd.CombinedOutput()
	for _, part := range append(parts, "") {
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), part) {
			return fmt.Errorf("%q: %v, want exit code %d and %q in:\n%s", cmd.Args, err, code, part, out)
		}
	}
	return nil
}

func (r *rig) setSettings(t *testing.T, node, yaml string, code int, parts ...string) {
	t.Helper()
	cmd := r.shimctlCommand(t.Context(), node, "config", "set", "--yes")
	cmd.Stdin = strings.NewReader(yaml)
	must(t, prints(cmd, code, parts...))
}

func secretFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "secret")
	must(t, os.WriteFile(path, []byte(content+"\n"), 0o600))
	return path
}

// tokenAlarms returns an alarms section whose receiver only accepts the token in the file.
func tokenAlarms(t *testing.T) (yaml, tokenFile string) {
	const token = "open-sesame"
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+token {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	t.Cleanup(web.Close)
	tokenFile = secretFile(t, token)
	return fmt.Sprintf("alarms: {webhooks: [{url: '%s', token_file: %s}]}\n", web.URL, tokenFile), tokenFile
}

func (r *rig) waitAlarmsWork(t *testing.T, nodes ...string) {
	t.Helper()
	for _, node := range nodes {
		r.eventually(t, "a test alarm from "+node, func(ctx context.Context) error {
			cmd := r.shimctlCommand(ctx, node, "notify", "test")
			if node == cluster.Witness {
				cmd = exec.CommandContext(ctx, shared.binaries.Raftwitness, "notify-test", "--config", r.configFile(node))
			}
			return prints(cmd, 0, "ok    webhook")
		})
	}
}

// reload replaces a text in the node's file, reloads it, and checks the outcome.
func (r *rig) reload(t *testing.T, node, old, text string, code int, parts ...string) {
	t.Helper()
	b, err := os.ReadFile(r.configFile(node))
	must(t, err)
	must(t, os.WriteFile(r.configFile(node), []byte(strings.Replace(string(b), old, text, 1)), 0o644))
	program := shared.binaries.Kineshim
	if node == cluster.Witness {
		program = shared.binaries.Raftwitness
	}
	must(t, prints(exec.CommandContext(t.Context(), program, "reload", "--config", r.configFile(node)), code, parts...))
}

func (r *rig) expectPageStatus(t *testing.T, node string, want int) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, r.HTTPURL(node)+"/status", nil)
	must(t, err)
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	must(t, err)
	defer response.Body.Close()
	if response.StatusCode != want {
		t.Errorf("the status page of %s: %s, want %d", node, response.Status, want)
	}
}

func TestSettings_ChangeWithoutRestart(t *testing.T) {
	r := armed(t)
	ctx, p := t.Context(), r.primary(t)
	standby := cluster.Other(p)
	alarms, tokenFile := tokenAlarms(t)
	r.setSettings(t, standby, alarms, 0, "Changed alarms.", "a: up to date", "b: up to date", "w: up to date")
	must(t, os.Truncate(tokenFile, 0))
	r.setSettings(t, p, alarms, 1, "nothing was changed", "alarms.webhooks.0.token_file", "is empty")
	r.setSettings(t, p, "alarms: {command: [/bin/true]}", 1, "alarms.command: can't be set for the cluster")
	r.setSettings(t, p, "vips: [{address: 127.0.0.2}]", 1, "vips.0.address", "cannot be a virtual address")
	r.waitAlarmsWork(t, cluster.Nodes...)
	edit := r.shimctlCommand(ctx, p, "config", "edit")
	edit.Env = append(os.Environ(), "VISUAL=sed -i '1a\\  not_armed_after: 1h'")
	must(t, prints(edit, 0, "Changed alarms."))
	must(t, prints(r.shimctlCommand(ctx, standby, "config", "get"), 0, "not_armed_after: 1h", r.DataDir(standby)))
	r.waitAlarmsWork(t, standby)
	other := secretFile(t, "alarms: {webhooks: [{url: 'http://127.0.0.1:1'}]}")
	const channel = "the alarm channel webhook-"
	must(t, prints(r.shimctlCommand(ctx, standby, "config", "set", other), 5, channel, "--yes"))
	must(t, prints(r.shimctlCommand(ctx, standby, "config", "set", "--dry-run", other), 0, "would change alarms", channel))
	empty := r.shimctlCommand(ctx, p, "config", "edit")
	empty.Env = append(os.Environ(), "VISUAL=truncate -s 0")
	must(t, prints(empty, 0, "canceled"))
	must(t, prints(r.shimctlCommand(ctx, p, "config", "unset", "alarms"), 0, "Removed alarms.", "config undo"))
	must(t, prints(r.shimctlCommand(ctx, p, "config", "undo"), 0, "Changed alarms."))
	r.waitAlarmsWork(t, standby) // with the secret, whose original is empty by now
	must(t, prints(r.shimctlCommand(ctx, p, "config", "unset", "alarms"), 0, "Changed alarms."))
	must(t, prints(r.shimctlCommand(ctx, standby, "notify", "test"), 1, "no alarms are configured"))

	const level, invalid, valid = "log: {level: info", "log: {level: loud", "log: {level: warn"
	for _, node := range []string{p, cluster.Witness} {
		r.reload(t, node, level, invalid, 1, "nothing was changed", `log.level: "loud"`)
		r.reload(t, node, invalid, valid, 0, "applied log.level")
		locked := "page: {password_file: " + secretFile(t, "a long password") + "}\n" + level
		r.reload(t, node, valid, locked, 0, "applied page.password_file, log.level")
		r.expectPageStatus(t, node, http.StatusUnauthorized)
		r.reload(t, node, locked, level, 0, "applied page.password_file")
		r.expectPageStatus(t, node, http.StatusOK)
	}
	const pending = "the service must be restarted to apply max_wait"
	r.reload(t, standby, level, "max_wait: 7s\n"+level, 0, pending)
	r.eventually(t, "the primary shows the pending key", func(ctx context.Context) error {
		return prints(r.shimctlCommand(ctx, p, "status"), 0, standby+": "+pending)
	})
	r.reload(t, standby, "max_wait: 7s\n", "", 0, "already has this configuration")
}

func TestSettings_SurviveOutagesAndReplacements(t *testing.T) {
	testenv.Long(t, "cluster-test")
	t.Parallel()
	ports := map[string]int{cluster.A: testenv.Port(t), cluster.B: testenv.Port(t)}
	r, ctx := ownCluster(t, func(o *cluster.Options) {
		o.Extra = map[string]string{}
		for node, port := range ports { // on one machine, each needs its own port
			o.Extra[node] = fmt.Sprintf("applications: {listen: ['127.0.0.1:%d'], accept_plain_text: true, "+
				"databases: [{name: old, password_file: %s}]}\n", port, secretFile(t, "old password"))
		}
	})
	query := func(ctx context.Context, node, password, sql string) (value string, err error) {
		conn, err := pgx.Connect(ctx, fmt.Sprintf("host=127.0.0.1 port=%d user=shop password=%s", ports[node], password))
		if err != nil {
			return "", err
		}
		defer conn.Close(ctx)
		err = conn.QueryRow(ctx, sql).Scan(&value)
		return value, err
	}
	waitShop := func(node, password, workMem string) {
		t.Helper()
		r.eventually(t, "use the database on "+node, func(ctx context.Context) error {
			_, err := query(ctx, node, password, "SELECT name FROM pg_settings WHERE name = 'work_mem' AND setting = '"+
				workMem+"'")
			return err
		})
	}
	shop := func(password string) string {
		return fmt.Sprintf("applications: {listen: ['127.0.0.1:1'], accept_plain_text: true, "+
			"databases: [{name: shop, password_file: %s}]}\n", secretFile(t, password))
	}
	a, b := cluster.A, cluster.B
	alarms, tokenFile := tokenAlarms(t)

	must(t, r.Stop(ctx, b))
	r.setSettings(t, a, shop("short"), 1, "nothing was changed", "8 to 128 characters")
	r.setSettings(t, a, alarms+shop("first-password"), 0, "b: unreachable", "w: up to date")
	must(t, os.Remove(tokenFile))
	_, err := query(ctx, a, "first-password", "SELECT current_user") // at once
	must(t, err)
	r.reload(t, a, "log:", "postgres: {settings: {work_mem: 9MB, shared_buffers: 64MB}}\nlog:", 0,
		"applied postgres.settings.work_mem\n", "restarted to apply postgres.settings.shared_buffers\n")
	waitShop(a, "first-password", "9216")
	r.reload(t, a, "9MB", "9MB, max_connections: 120", 0, "postgres.settings.max_connections")
	r.reload(t, a, "9MB", "nine", 1, "nothing was changed", "work_mem")
	r.reload(t, a, "nine, max_connections: 120", "9MB", 0)
	r.start(t, b)
	r.waitArmed(t)

	must(t, r.KillNode(a))
	waitShop(b, "first-password", "4096")
	r.waitAlarmsWork(t, b)
	r.setSettings(t, b, shop("second-password"), 0, "a: unreachable")
	must(t, os.RemoveAll(r.DataDir(a)))
	r.replace(t, a, true)
	r.waitArmed(t)
	must(t, r.KillNode(cluster.Witness))
	must(t, os.RemoveAll(r.DataDir(cluster.Witness)))
	r.replace(t, cluster.Witness, true)
	r.waitArmed(t)
	r.waitAlarmsWork(t, cluster.Nodes...)
	if out, err := exec.CommandContext(ctx, "grep", "-rlE", "second-password|applications",
		r.DataDir(cluster.Witness)).Output(); err == nil {
		t.Errorf("the witness has application settings in %s", out)
	}

	must(t, r.StopAll(ctx))
	r.start(t, cluster.Nodes...)
	r.waitArmed(t)
	if r.primary(t) != a {
		must(t, r.Switchover(ctx, a))
	}
	waitShop(a, "second-password", "9216")
	out, _ := r.shimctlCommand(ctx, a, "doctor", "--wide", "--config", r.configFile(a)).Output() // other checks may fail
	if !strings.Contains(string(out), "differs from the cluster settings") {
		t.Errorf("doctor doesn't report the overridden section:\n%s", out)
	}
}
