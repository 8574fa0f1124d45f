package k3scmd

import (
	"slices"
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/console"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/testkit/k3stest"
)

const storageFlag = "default-local-storage-path"

func serverNode(name string, args ...string) k3sdata.Node {
	return k3sdata.Node{Name: name, Server: true, Flags: k3sconfig.ParseFlags(args)}
}

// prepareNode1 returns the storage option that k3s would then start with, and whether there was a warning.
func prepareNode1(t *testing.T, root, config string, nodes ...k3sdata.Node) (path string, warned bool) {
	t.Helper()
	k3stest.WriteFiles(t, root, map[string]string{
		k3sconfig.DefaultFile: "node-name: node1\ndatastore-endpoint: https://127.0.0.1:2379\n" + config,
	})
	k, err := k3sconfig.Inspect(root)
	k3stest.Must(t, err)

	var stdout, stderr strings.Builder
	app := &command.App{Console: &console.Console{Stdout: &stdout, Stderr: &stderr}}
	k3stest.Must(t, inheritOptions(app, k3shost.Host{K3s: k}, &k3sdata.Cluster{Nodes: nodes}))

	k, err = k3sconfig.Inspect(root)
	k3stest.Must(t, err)
	return k.Setting(storageFlag), stderr.Len() > 0
}

func markAsStarted(t *testing.T, root string) {
	k3stest.WriteFiles(t, root, map[string]string{k3stest.ServerDir + "token": "token"})
}

func TestPrepare_NewServerInheritsStoragePath(t *testing.T) {
	type nodes []k3sdata.Node
	custom := nodes{serverNode("node2", "--"+storageFlag, "/srv/my volumes/")}
	predecessor := nodes{serverNode("node1", "--"+storageFlag, "/old")}
	for name, c := range map[string]struct {
		nodes        nodes
		config, want string
		warns        bool
	}{
		"defaults":                {nodes: nodes{serverNode("node2")}},
		"a path":                  {nodes: custom, want: "/srv/my volumes"},
		"a data-dir":              {nodes: nodes{serverNode("node2", "-d", "/srv")}, want: "/srv/storage"},
		"the same data-dir":       {nodes: nodes{serverNode("node2", "--data-dir=/srv")}, config: "data-dir: /srv"},
		"a replaced first server": {nodes: slices.Concat(predecessor, custom), want: "/srv/my volumes"},
		"only its predecessor":    {nodes: predecessor, want: "/old"},
		"its own path":            {nodes: custom, config: storageFlag + ": /own", want: "/own", warns: true},
		"no provisioner": {
			nodes: nodes{serverNode("node2", "--disable=local-storage")}, config: storageFlag + ": /own", want: "/own"},
	} {
		root := t.TempDir()
		for _, when := range []string{"before", "after"} {
			if got, warned := prepareNode1(t, root, c.config, c.nodes...); got != c.want || warned != c.warns {
				t.Errorf("%s, %s k3s's first start: got %q, warning %v; want %q, %v", name, when, got, warned, c.want, c.warns)
			}
			markAsStarted(t, root)
		}
	}
}

func TestPrepare_ExistingServerOnlyGetsStorageWarning(t *testing.T) {
	root, other := t.TempDir(), serverNode("node2", "--"+storageFlag, "/srv")
	markAsStarted(t, root)

	if got, warned := prepareNode1(t, root, "", other); got != "" || !warned {
		t.Errorf("got %q, warning %v; want an unchanged path and a warning", got, warned)
	}
	if got, warned := prepareNode1(t, root, storageFlag+": /srv", other); got != "/srv" || warned {
		t.Errorf("after the remedy: got %q, warning %v; want /srv and no warning", got, warned)
	}
}
