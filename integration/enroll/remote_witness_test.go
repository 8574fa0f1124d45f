package enroll

import (
	"regexp"
	"strings"
	"testing"

	"kineshim/testkit/testenv"
)

// publicAddress is vps.example.org, which the VPS doesn't have on an interface.
const publicAddress = "203.0.113.7"

var (
	pipeCommand = regexp.MustCompile(`sudo (shimctl witness replace|cat) .*\| ssh \S+ sudo raftwitness join -`)
	recoveryKey = regexp.MustCompile(`AGE-SECRET-KEY-1\w+`)
)

// pipeIn returns the pipe in a command's output, for hosts without sudo.
func pipeIn(t *testing.T, printed string) string {
	t.Helper()
	pipe := pipeCommand.FindString(strings.Join(strings.Fields(printed), " "))
	if pipe == "" {
		t.Fatalf("no pipe in:\n%s", printed)
	}
	return strings.ReplaceAll(pipe, "sudo ", "")
}

// vps is a host behind address translation, which can't open connections.
type vps struct {
	host
	keys string
}

func newVPS(h host) vps {
	testenv.Program(h.t, "/usr/sbin/sshd")
	v := vps{h, h.t.TempDir()}
	h.run(`ln -s ` + h.bin + `/raftwitness /usr/local/bin
		for key in host user; do ssh-keygen -q -t ed25519 -N '' -f ` + v.keys + `/$key; done
		iptables -t nat -A PREROUTING -d ` + publicAddress + ` -j DNAT --to ` + h.address + `
		iptables -A OUTPUT -o eth0 -p tcp --syn -j DROP`)
	return v
}

func (v vps) startSSH() {
	v.run("mkdir /run/sshd; /usr/sbin/sshd -f /dev/null -h " + v.keys + "/host -o AuthenticationMethods=publickey " +
		"-o StrictModes=no -o AuthorizedKeysFile=" + v.keys + "/user.pub")
}

// introduceTo gives the servers the VPS's name, route and keys.
func (v vps) introduceTo(servers ...host) {
	for _, h := range servers {
		h.run(`ip route add ` + publicAddress + ` via ` + v.address + `
			echo ` + publicAddress + ` vps.example.org >>/etc/hosts
			echo "vps.example.org $(cat ` + v.keys + `/host.pub)" >/etc/ssh/ssh_known_hosts
			printf 'BatchMode yes\nUpdateHostKeys no\nIdentityFile ` + v.keys + `/user\n' >/etc/ssh/ssh_config`)
	}
}

// restartWitness does what join does on a host with systemd.
func (h host) restartWitness() {
	h.run(`[ ! -e /run/witness.pid ] || kill "$(cat /run/witness.pid)"`)
	h.await(`! kill -0 "$(cat /run/witness.pid)"`)
	h.start("echo $$ >/run/witness.pid; echo started; exec " + witnessDaemon).await("started")
}

// joinServer runs the printed join on a new server, and starts it.
func (h host) joinServer(printed string) {
	h.start(joinCommand.FindString(printed)).await("Start it")
	h.start(serverDaemon)
}

// awaitArmed waits until failover is armed, and checks where the witness is.
func (h host) awaitArmed(remote bool) {
	h.t.Helper()
	h.await("shimctl wait")
	if status := h.run("shimctl status -o json || true"); strings.Contains(status, `"remote": true`) != remote {
		h.t.Fatalf("want remote %t in:\n%s", remote, status)
	}
}

func TestRemoteWitness_StaysRemote(t *testing.T) {
	hosts := newImage(t)
	node1, node2, third := hosts.bootMembers(t)
	v := newVPS(third)
	v.introduceTo(node1, node2)

	printed := node1.run("kineshim init --witness vps.example.org:443")
	pipe := pipeIn(t, printed)
	node1.start(serverDaemon).await("waiting for the other members")
	node2.joinServer(printed)
	node2.await("shimctl status -o json | grep '\"streaming\": true'")

	status := node2.run("! shimctl status")
	if advised := pipeIn(t, status); advised != pipe {
		t.Errorf("the status advises %q; want %q", advised, pipe)
	}

	t.Log("the pipe fails twice, and is repeated on the other server")
	node1.refuses(pipe, "Connection refused")
	v.startSSH()
	node1.refuses(strings.Replace(pipe, "|", "| head -c 900 |", 1), "incomplete or damaged")
	node2.run(pipe)
	v.restartWitness()
	node1.awaitArmed(true)
	node1.await("shimctl upgrade-check")
	node1.run("shimctl doctor --wide | grep '^ok .*witness is reachable at vps.example.org:443'")

	t.Log("without --yes, a repetition changes nothing")
	node1.refuses(pipe, "standard input is empty")
	node1.run("shimctl wait --timeout 5s")

	t.Log("a plain replacement")
	node2.run(pipeIn(t, node2.run("cd /run; shimctl witness replace --yes")))
	v.restartWitness()
	node1.awaitArmed(true)

	t.Log("node1 serves alone, and gets new members")
	node2.run("ip link set eth0 down")
	v.run("ip link set eth0 down")
	node1.await("shimctl serve --alone </dev/null | sed -n 's/.*type: //p' >/run/phrase; " +
		"shimctl serve --alone </run/phrase")
	v.run("ip link set eth0 up")
	node1.await("ssh vps.example.org true")
	node1.run(pipeIn(t, node1.refuses("shimctl witness replace --no-file", "can't join with a token")))
	v.restartWitness()

	node3 := hosts.boot(t, "node3", "10.88.0.4")
	v.introduceTo(node3)
	node3.joinServer(node1.start("until shimctl node replace node2 --no-file; do sleep 1; done").await("kineshim join"))
	node3.awaitArmed(true)
}

func TestRemoteWitness_MovesToSharedHostAndBack(t *testing.T) {
	hosts := newImage(t)
	node1, node2, pi := hosts.bootMembers(t)
	v := newVPS(hosts.boot(t, "vps", "10.88.0.9"))
	v.startSSH()

	joins := joinCommand.FindAllString(node1.run("kineshim init"), -1)
	joins[1] += " --name pi"
	node1.start(serverDaemon)
	node2.start(joins[0] + "; exec " + serverDaemon)

	t.Log("a join by token warns of a closed port")
	const warning = "node1 can't connect to this witness at 10.88.0.3:2384"
	pi.run("iptables -A INPUT -p tcp --dport 2384 -j DROP")
	pi.start(joins[1]).await(warning)
	pi.run("iptables -F INPUT")
	pi.restartWitness()
	node1.awaitArmed(false)

	t.Log("a second cluster is restored from its backup, with the witness on the VPS")
	share := t.TempDir()
	key := recoveryKey.FindString(node1.run("shimctl backup setup --same-disk " + share + "/backup"))
	shop1, shop2 := hosts.boot(t, "shop1", "10.88.0.4"), hosts.boot(t, "shop2", "10.88.0.5")
	v.introduceTo(node1, node2, shop1, shop2)
	shop1.start("echo " + key + " >/run/key; kineshim init --rehearsal --recovery-key-file /run/key --from " +
		share + "/backup").await("kineshim token --witness")
	printed := shop1.run("kineshim token --witness vps.example.org")
	shop1.start(serverDaemon)
	shop2.joinServer(printed)
	shop2.await(pipeIn(t, printed))
	v.restartWitness()
	shop1.awaitArmed(true)

	t.Log("the first cluster's witness moves there, under its own name")
	node2.run("shimctl witness replace --remote --raft vps.example.org --yes --out - | " +
		"ssh vps.example.org raftwitness join -")
	v.restartWitness()
	node1.awaitArmed(true)
	shop1.awaitArmed(true)

	t.Log("and back, to a machine that can't resolve the VPS's name")
	join := joinCommand.FindString(node2.run("shimctl witness replace --on-site --yes --no-file"))
	if out := pi.start(join + "; echo finished").await("finished"); strings.Contains(out, "can't") {
		t.Errorf("the join of a reachable witness warns:\n%s", out)
	}
	pi.restartWitness()
	node1.awaitArmed(false)
}
