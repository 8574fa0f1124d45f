package e2e

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"kineshim/integration/harness/cluster"
)

func TestNotifyAdd_KeepsEveryChannel(t *testing.T) {
	var received sync.Map
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		received.Store(r.URL.Path+r.Header.Get("Authorization"), true)
		if r.URL.Path == "/typo" {
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(web.Close)

	inFile := "alarms: {webhooks: [{url: '" + web.URL + "/file'}]}\n"
	r, ctx := ownCluster(t, func(o *cluster.Options) { o.Extra = map[string]string{cluster.Witness: inFile} })
	add := func(node, line, stdin string, code int, parts ...string) {
		t.Helper()
		cmd := r.shimctlCommand(ctx, node, strings.Fields("notify add "+line)...)
		cmd.Stdin = strings.NewReader(stdin)
		if err := prints(cmd, code, parts...); err != nil {
			t.Error(err)
		}
	}
	witness := func(command string) *exec.Cmd {
		return exec.CommandContext(ctx, shared.binaries.Raftwitness, command, "--config", r.configFile(cluster.Witness))
	}
	awaitLine := func(text string) {
		t.Helper()
		r.eventually(t, "the status says "+text, func(ctx context.Context) error {
			if err := prints(witness("status"), 0, "Alarms        "+text); err != nil {
				return err
			}
			return prints(r.shimctlCommand(ctx, cluster.A, "status"), 0, "Alarms        "+text)
		})
	}

	awaitLine("none on a and b; webhook on w\n")
	add(cluster.A, "webhook", web.URL+"/a", 1, "nothing was changed", "configuration file of w", "config edit")
	edit := r.shimctlCommand(ctx, cluster.A, "config", "edit", "--yes")
	edit.Env = append(os.Environ(), "VISUAL=cp "+secretFile(t, inFile))
	must(t, prints(edit, 0, "Changed alarms."))

	var adding sync.WaitGroup
	for _, node := range cluster.DataNodes {
		adding.Go(func() { add(node, "webhook --token-file -", web.URL+"/"+node+"\r\nsesame\r\n", 0, "ok    webhook") })
	}
	adding.Wait()
	add(cluster.B, "slack --url-file "+secretFile(t, "\ufeff"+web.URL+"/slack"), "", 0, "ok    slack")
	add(cluster.B, "slack", web.URL+"/slack", 0, "already has", "ok    slack")
	add(cluster.B, "heartbeat", web.URL+"/beat", 0, "ok    heartbeat")
	add(cluster.B, "webhook", web.URL+"/a", 1, "would replace")
	add(cluster.B, "ntfy "+web.URL, "", 2, "asks for its URL")
	add(cluster.B, "ntfy", web.URL, 1, "the topic is missing")
	add(cluster.B, "ntfy", "", 1, "one line")
	add(cluster.B, "mail --chat 1", "", 2, "takes no --chat", "needs --server")
	add(cluster.B, "mail --server 127.0.0.1:1 --to nobody", "", 1, "not an email address")
	add(cluster.B, "discord", web.URL+"/typo", 1, "FAIL  discord", "config undo")
	must(t, prints(r.shimctlCommand(ctx, cluster.B, "config", "undo"), 0))
	awaitLine("heartbeat, slack, webhook\n")
	view := page(nil, r.HTTPURL(cluster.A)+"/status/view.json")
	if want := `"alarms":{"state":"good","text":"heartbeat, slack, webhook"}`; !strings.Contains(view, want) {
		t.Errorf("the page lacks %s:\n%s", want, view)
	}

	received.Clear()
	must(t, prints(witness("notify-test"), 0))
	for _, want := range []string{"/file", "/aBearer sesame", "/bBearer sesame", "/slack", "/beat"} {
		if _, ok := received.Load(want); !ok {
			t.Errorf("the witness sent nothing to %s", want)
		}
	}

	must(t, prints(r.shimctlCommand(ctx, cluster.A, "config", "unset", "alarms"), 0))
	r.reload(t, cluster.Witness, inFile, "", 0)
	awaitLine("not set up")
	add(cluster.B, "ntfy", web.URL+"/topic", 0, "w: up to date", "ok    ntfy")
	must(t, prints(r.shimctlCommand(ctx, cluster.B, "status", "-o", "json"), 0, `"alarmChannels"`, `"ntfy"`))
}
