package enroll

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"kineshim/testkit/pgtest/pgbin"
)

var deleteCommand = regexp.MustCompile(`(?m)^ +(find|rm) .*$`)

// refuses runs a command that must fail with the words.
func (h host) refuses(script, words string) string {
	h.t.Helper()
	out := h.run("! timeout 60 sh -c '" + script + "'")
	if !strings.Contains(out, words) {
		h.t.Fatalf("on %s: want %q in:\n%s", h.address, words, out)
	}
	return out
}

func completeCluster(joins []string, node2, witness host) {
	second := node2.start(joins[0])
	witness.start(joins[1]).await("Start it")
	second.await("Start it")

	witness.start(witnessDaemon)
	node2.start(serverDaemon)
	node2.await("shimctl wait")
}

// cloneAndFollow copies a server's files, tries to join, and runs the commands in the refusal.
func (h host) cloneAndFollow(original host, join string) {
	h.t.Helper()
	archive := h.t.TempDir() + "/clone.tar"
	original.run("tar -cf " + archive + " /etc/kineshim /var/lib/kineshim || [ $? = 1 ]") // 1: a file has changed
	h.run("tar -C / -xf " + archive)

	for _, command := range deleteCommand.FindAllString(h.refuses(join, "is a copy of node1"), -1) {
		h.run(command)
	}
}

func TestJoin_CloneKeepsItsToken(t *testing.T) {
	hosts := newImage(t)
	node1, node2, witness := hosts.bootMembers(t)

	joins := joinCommand.FindAllString(node1.run("kineshim init"), -1)
	node1.start(serverDaemon).await("waiting for the other members")
	node2.cloneAndFollow(node1, joins[0])
	completeCluster(joins, node2, witness)

	node2.run("ip link set eth0 down")
	replaced := node1.start("until shimctl node replace node2 --no-file --yes; do sleep 1; done")
	join := joinCommand.FindString(replaced.await("| kineshim join"))

	if out := node1.refuses(join, "has the data of node1"); strings.Contains(out, "delete") {
		t.Errorf("join advises deleting the only copy:\n%s", out)
	}

	clone := hosts.boot(t, "clone", "10.88.0.4")
	clone.cloneAndFollow(node1, join)
	clone.start(join).await("Start it")
	clone.start(serverDaemon)
	clone.await("shimctl wait")
}

func TestJoin_UsesTheFirstServersPostgres(t *testing.T) {
	hosts := newImage(t)

	installed, err := pgbin.Dir()
	if err != nil {
		t.Fatal(err)
	}
	other := "17"
	if strings.Contains(installed, other) {
		other = "18"
	}
	tree, err := os.MkdirTemp("", "postgres") // unlike t.TempDir, it has no private parent
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(tree) })
	shell(t, `chmod 755 "$2"; ../../scripts/postgres-tree.sh "$1" "$2/tree"`, other, tree)
	node1, node2, witness := hosts.bootMembers(t)

	// With this, pg_config makes the other version node2's default.
	node2.bin += ":" + tree + "/tree/usr/lib/postgresql/" + other + "/bin"
	node2.run("mount -t tmpfs uninstalled " + installed)

	joins := joinCommand.FindAllString(node1.run("kineshim init"), -1)
	node1.start(serverDaemon)
	node2.refuses(joins[0], "is not installed: apt-get install")

	node2.run("umount " + installed)
	completeCluster(joins, node2, witness)
	node1.await("shimctl promote node2")
	node2.await("shimctl wait")
}
