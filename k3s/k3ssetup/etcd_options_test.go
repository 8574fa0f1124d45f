package k3ssetup

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

// placement is one way to give k3s an option. file is where the operator has written it.
type placement struct {
	file  string
	files map[string]string
}

func placements(flag, value string) []placement {
	const unit = "[Service]\nEnvironmentFile=-" + envFile + "\nExecStart=/usr/local/bin/k3s server "
	word := "--" + flag + " " + value
	switch value { // a boolean flag doesn't take the next word
	case "true":
		word = "--" + flag
	case "false":
		word = "--" + flag + "=false"
	}

	var all []placement
	in := func(file, text string) { all = append(all, placement{file, map[string]string{file: text}}) }
	in(k3sconfig.DefaultFile, fmt.Sprintf("%s: %s\n", flag, value))
	in(k3sconfig.DefaultFile, fmt.Sprintf("\ufeff{%q: %q}\r\n", flag, value))
	in(dropIns+"old.yml", fmt.Sprintf("%s+:\n  - %s\n", flag, value))
	in(unitFile, unit+"\\\n '--"+flag+"="+value+"'")
	in(unitFile, unit+word+" --debug")
	in(unitFile, unit+word)
	return append(all, placement{envFile, map[string]string{unitFile: unit + "$MORE", envFile: "MORE=" + word}})
}

func mistakesOf(t *testing.T, cfg config.Node, files map[string]string) (root string, all []Mistake) {
	t.Helper()
	root = t.TempDir()
	k3stest.WriteFiles(t, root, files)
	return root, etcdMistakes(cfg, inspect(t, root))
}

func TestEtcdMistakes_NameEachOptionInEachForm(t *testing.T) {
	const secret = "hunter2"
	type option struct{ flag, value, name, replacement string }
	options := []option{
		{"etcd-expose-metrics", "true", "etcd-expose-metrics", "http_listen"},
		{"etcd-arg", "auto-compaction-retention=1h", "auto-compaction-retention", "native.auto_compaction_retention"},
		{"etcd-arg", "--max-txn-ops=500", "etcd-arg max-txn-ops", "native.max_txn_ops"},
		{"etcd-arg", "cipher-suites+=" + secret, "etcd-arg cipher-suites ", "no such setting"},
		{"kube-apiserver-arg", "etcd-compaction-interval=0", "etcd-compaction-interval", "auto_compaction_retention"},
		{"kube-apiserver-arg", "--etcd_compaction_interval=0m0s", "etcd-compaction-interval", "5m"},
		{"kube-apiserver-arg", "etcd-servers=https://" + secret, "etcd-servers ", "datastore-endpoint"},
		{"kube-apiserver-arg", "--etcd-cafile=/ca", "etcd-cafile", "datastore-cafile"},
		{"kube-apiserver-arg", "etcd-certfile=/c", "etcd-certfile", "datastore-certfile"},
		{"kube-apiserver-arg", "etcd-keyfile=/k", "etcd-keyfile", "datastore-keyfile"},
		{"kube-apiserver-arg", "etcd-servers-overrides=/events#https://" + secret, "etcd-servers-overrides", "kubectl"},
	}
	// These are the other flags in k3s's pkg/cli/cmds/server.go, first the boolean ones.
	for value, names := range map[string]string{
		"true": "snapshot-compress s3 s3-skip-ssl-verify s3-insecure",
		secret: "snapshot-name snapshot-schedule-cron snapshot-reconcile-interval snapshot-retention snapshot-dir " +
			"snapshot-restrictions s3-endpoint s3-endpoint-ca s3-access-key s3-secret-key s3-session-token s3-bucket " +
			"s3-bucket-lookup-type s3-region s3-folder s3-retention s3-proxy s3-config-secret s3-timeout",
	} {
		for name := range strings.FieldsSeq(names) {
			options = append(options, option{"etcd-" + name, value, "etcd-" + name, "shimctl backup setup"})
		}
	}

	for _, o := range options {
		for _, p := range placements(o.flag, o.value) {
			root, got := mistakesOf(t, config.Node{}, p.files)
			if len(got) != 1 {
				t.Errorf("etcdMistakes(%q) = %+v; want one", p.files, got)
				continue
			}
			m := got[0]
			isNamed := strings.Contains(m.Problem, o.name) && strings.Contains(m.Problem, filepath.Join(root, p.file))
			if !isNamed || !strings.Contains(m.Remedy, o.replacement) || strings.Contains(m.Problem+m.Remedy, secret) {
				t.Errorf("etcdMistakes(%q) = %+v; want %q in %s, %q, and no value", p.files, m, o.name, p.file, o.replacement)
			}
		}
	}
}

func TestEtcdMistakes_IgnoreWhatWorks(t *testing.T) {
	const noCompaction = "etcd-compaction-interval=0"
	for _, c := range []struct {
		flag, value string
		cfg         config.Node
	}{
		{flag: "etcd-disable-snapshots", value: "true"},
		{flag: "etcd-expose-metrics", value: "false"},
		{flag: "etcd-s3", value: "false"},
		{flag: "kube-apiserver-arg", value: "--etcd-compaction-interval=10m"},
		{flag: "kube-apiserver-arg", value: "--etcd-healthcheck-timeout=5s"},
		{flag: "kube-apiserver-arg", value: "etcd-count-metric-poll-period=0"},
		{"kube-apiserver-arg", noCompaction, config.Node{Engine: config.EngineKine}},
		{"kube-apiserver-arg", noCompaction, config.Node{Native: config.Native{AutoCompactionRetention: time.Hour}}},
	} {
		for _, p := range placements(c.flag, c.value) {
			if _, got := mistakesOf(t, c.cfg, p.files); len(got) > 0 {
				t.Errorf("etcdMistakes(%q) = %+v; want none", p.files, got)
			}
		}
	}

	for _, files := range []map[string]string{
		{k3sconfig.DefaultFile: "etcd-s3: true\nkube-apiserver-arg: " + noCompaction,
			dropIns + "a.yaml": "etcd-s3: false\nkube-apiserver-arg+: etcd-compaction-interval=5m"},
		{k3sconfig.DefaultFile: "datastore-certfile: /d/clients/k3s.crt\n" +
			"kube-apiserver-arg: etcd-certfile=/d/clients/k3s.crt"},
	} {
		if _, got := mistakesOf(t, config.Node{}, files); len(got) > 0 {
			t.Errorf("etcdMistakes(%q) = %+v; want none", files, got)
		}
	}
}

func TestEtcdMistakes_ShareAReplacement(t *testing.T) {
	_, got := mistakesOf(t, config.Node{}, map[string]string{
		k3sconfig.DefaultFile: "etcd-s3: true\netcd-expose-metrics: true\netcd-s3-bucket: b\netcd-snapshot-retention: 9\n"})
	if want := "etcd-s3, etcd-s3-bucket, etcd-snapshot-retention in"; len(got) != 2 ||
		!strings.Contains(got[0].Problem, want) {
		t.Errorf("etcdMistakes() = %+v; want two, the first with %q", got, want)
	}
}
