package k3sdata

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func serverWith(args string) []byte {
	return k3stest.Object(slices.Concat(k3stest.Pair(11, serverRoles[0], "true"), k3stest.Pair(12, argsAnnotation, args)))
}

func TestOptionsToInherit_GiveBothServersTheSameOptions(t *testing.T) {
	const theirs = `["server","--disable","traefik","--secrets-encryption","--disable","servicelb",` +
		`"--node-ip","10.0.0.1","--flannel-backend","vxlan"]`
	const both, dropIn = "map[disable:servicelb,traefik secrets-encryption:true]", k3sconfig.DefaultFile + ".d/a.yaml"
	for name, tc := range map[string]struct{ config, dropIn, node, args, want string }{
		"a new machine":   {want: both},
		"its predecessor": {node: "node2", want: both},
		"the same, rewritten": {config: "disable: servicelb\nsecrets-encryption: yes",
			dropIn: "disable+: [traefik]", want: "map[]"},
		"a replaced list":   {config: "disable: coredns", dropIn: "disable: traefik", want: both},
		"a default":         {config: "cluster-cidr: 10.42.0.0/16", want: both},
		"a conflict":        {config: "secrets-encryption: false", want: `is "false" here, and "true" on node1`},
		"one more disabled": {config: "disable: [coredns]", want: `disable is "coredns" here`},
		"only here":         {config: "flannel-backend: none", args: `["server"]`, want: "flannel-backend"},
		"not k3s's JSON":    {config: "flannel-backend: none", args: "?", want: "map[]"},
	} {
		root := t.TempDir()
		k3stest.WriteFiles(t, root, map[string]string{
			k3sconfig.DefaultFile: "node-name: node2\n" + tc.config, dropIn: tc.dropIn,
		})
		k, err := k3sconfig.Inspect(root)
		k3stest.Must(t, err)
		var c Cluster
		c.Add(nodesPrefix+cmp.Or(tc.node, "node1"), serverWith(cmp.Or(tc.args, theirs)), 1)
		flags, err := c.OptionsToInherit(k)
		if got := fmt.Sprint(flags); err == nil && got != tc.want || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: got %v, %v; want %s", name, flags, err, tc.want)
		}
		if differences, _, _ := c.CompareOptions(k); tc.node == "" && (differences == nil) != (tc.want == "map[]") {
			t.Errorf("%s: the differences are %q", name, differences)
		}
	}
}
