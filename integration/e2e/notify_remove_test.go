package e2e

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"kineshim/integration/harness/cluster"
)

func TestNotifyRemove_SilencesOnlyThatChannelAndRevivesNone(t *testing.T) {
	var received sync.Map
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "This is a test") {
			received.Store(strings.TrimPrefix(r.URL.Path, "/sesame-"), true)
		}
	}))
	t.Cleanup(web.Close)

	url := func(name string) string { return web.URL + "/sesame-" + name }
	alarms := func(name string) string { return "alarms: {webhooks: [{url: '" + url(name) + "'}]}\n" }
	r, ctx := ownCluster(t, func(o *cluster.Options) {
		o.Extra = map[string]string{cluster.A: alarms("file"), cluster.B: alarms("file"), cluster.Witness: alarms("file")}
	})

	shimctl := func(node, line, stdin string, code int, parts ...string) {
		t.Helper()
		cmd := r.shimctlCommand(ctx, node, strings.Fields(line)...)
		cmd.Stdin = strings.NewReader(stdin)
		must(t, prints(cmd, code, parts...))
	}
	output := func(node, line string) string {
		t.Helper()
		text, err := r.shimctlCommand(ctx, node, strings.Fields(line)...).Output()
		must(t, err)
		t.Logf("shimctl %s:\n%s", line, text)
		return string(text)
	}
	eachMemberSendsTo := func(want ...string) {
		t.Helper()
		witnessFile := r.configFile(cluster.Witness)
		for _, cmd := range []*exec.Cmd{
			r.shimctlCommand(ctx, cluster.A, "notify", "test"),
			r.shimctlCommand(ctx, cluster.B, "notify", "test"),
			exec.CommandContext(ctx, shared.binaries.Raftwitness, "notify-test", "--config", witnessFile),
		} {
			received.Clear()
			text, err := cmd.CombinedOutput() // it fails without channels

			var got []string
			for name := range received.Range {
				got = append(got, name.(string))
			}
			slices.Sort(got)
			if !slices.Equal(got, want) {
				t.Fatalf("%v sent to %q; want %q: %v\n%s", cmd.Args, got, want, err, text)
			}
		}
	}

	r.eventually(t, "the list has each file's channel", func(ctx context.Context) error {
		return prints(r.shimctlCommand(ctx, cluster.A, "alarms", "list"), 0, "file of a", "file of b", "file of w")
	})
	shimctl(cluster.A, "notify remove webhook", "", 1, "nothing was changed", "edit that file")
	eachMemberSendsTo("file")

	shimctl(cluster.A, "config set", alarms("first"), 5, "the alarm channel webhook-", "file of b", "file of w")
	shimctl(cluster.A, "config set --yes", alarms("first"), 0)
	shimctl(cluster.B, "notify add webhook --token-file -", url("second")+"\nsesame\n", 0)
	shimctl(cluster.B, "notify add slack", url("slack"), 0)
	eachMemberSendsTo("first", "second", "slack")

	settings := output(cluster.A, "config get")
	shimctl(cluster.A, "config set", settings, 0, "already has")
	if again := output(cluster.A, "config get"); again != settings {
		t.Errorf("config set has changed the output of config get to:\n%s", again)
	}

	list := output(cluster.B, "notify list") + output(cluster.B, "notify list -o json")
	if strings.Contains(list, "sesame") || strings.Contains(list, "127.0.0.1") {
		t.Errorf("the list contains a URL or token:\n%s", list)
	}

	first := regexp.MustCompile(`webhook-\w+`).FindString(list)
	shimctl(cluster.A, "notify remove webhook", "", 1, "several channels", first)
	shimctl(cluster.A, "notify remove "+first, "", 0, "w: up to date")
	shimctl(cluster.A, "notify remove "+first, "", 1, "no such channel")
	eachMemberSendsTo("second", "slack")

	shimctl(cluster.B, "notify remove slack", "", 0)
	output(cluster.B, "notify remove webhook")
	eachMemberSendsTo()
	output(cluster.B, "notify list")

	shimctl(cluster.B, "config undo", "", 0)
	eachMemberSendsTo("second")

	shimctl(cluster.A, "notify remove webhook", "", 0, "stay off", "config unset alarms")
	shimctl(cluster.A, "config unset alarms", "", 0)
	eachMemberSendsTo("file")
}
