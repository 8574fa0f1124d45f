package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/testkit/livedir"
	"kineshim/testkit/program"
)

// A copy of a member runs from its image on the foreign host, and logs there.

// startCopy runs the member's image, until stop is called or the rig is closed.
func (t *Trial) startCopy(node string) (stop func()) {
	dir := t.image(node)
	original, err := os.ReadFile(filepath.Join(t.Dir(), node+".yaml"))
	t.Must(err)

	moved := strings.NewReplacer(t.DataDir(node), dir, t.Net.Address(node)+":", t.Net.Address(foreign)+":")
	t.Must(os.WriteFile(dir+".yaml", []byte(moved.Replace(string(original))), 0o644))
	t.Must(cluster.ChownDataDir(dir))

	args, err := cluster.AsServiceUser()
	t.Must(err)
	binary := t.options.Binaries.Kineshim
	if node == t.W {
		binary = t.options.Binaries.Raftwitness
	}
	args = append(args, binary, "--config", dir+".yaml")

	t.Logf("DO a copy of %s starts on another host", node)
	enter := func() error { return t.Net.Enter(foreign) }
	child, err := program.StartLogged(exec.Command(args[0], args[1:]...), t.LogPath(foreign), enter)
	t.Must(err)

	return func() {
		t.Logf("DO the copy of %s is switched off", node)
		for _, pid := range t.Net.PIDs(foreign) {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may be gone
		}
		<-child.Done
	}
}

// saveVoter is saveImage for what a running data node needs to vote. Its database changes too often.
func (t *Trial) saveVoter(node string) error {
	to, from := t.image(node), t.DataDir(node)
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}
	for _, dir := range []string{"raft", "tls"} {
		if err := livedir.Archive(filepath.Join(to, dir), filepath.Join(from, dir)); err != nil {
			return err
		}
	}

	cp := exec.Command("cp", "-a", "identity.json", "secrets.json", "statement.key", to)
	cp.Dir = from
	return cp.Run()
}

// saveFrozenImage is saveImage for all of a running data node.
func (t *Trial) saveFrozenImage(node string) error {
	if err := t.FreezeNode(node); err != nil {
		return err
	}

	err := t.saveImage(node)
	if err == nil {
		err = os.Remove(filepath.Join(t.image(node), "pgdata", "postmaster.pid")) // its process is alive
	}
	return errors.Join(err, t.ThawNode(node))
}

// dialsCopy sends the server's new connections to the remote witness to its copy, as a new DNS record does.
func (t *Trial) dialsCopy(server string) {
	t.addWitnessRule(server, "nat", "-100", "tcp flags == syn dnat to "+t.Net.Address(foreign))
}

// losesOriginal drops the server's packets to the remote witness, but not those to its copy.
func (t *Trial) losesOriginal(server string) { t.addWitnessRule(server, "filter", "0", "drop") }

func (t *Trial) addWitnessRule(server, kind, priority, action string) {
	t.Logf("DO on %s, for packets to the witness: %s", server, action)
	rules := fmt.Sprintf("table ip copies { chain %s_out { type %[1]s hook output priority %s; ip daddr %s %s; }; }\n",
		kind, priority, testnet.RemoteAddress, action)

	_, err := t.Net.Run(server, rules, "nft", "-f", "-")
	t.Must(err)
}

// reachOriginal undoes dialsCopy and losesOriginal.
func (t *Trial) reachOriginal() {
	for _, server := range cluster.DataNodes {
		_, err := t.Net.Run(server, "add table ip copies\ndelete table ip copies\n", "nft", "-f", "-")
		t.Must(err)
	}
}
