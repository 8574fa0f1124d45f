package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"kineshim/integration/lab/testnet"
	"kineshim/postgres/pgsession"
)

var applicationTLSRows = []Row{
	{"99a", "clients without TLS: a laptop, an agent with two interfaces, and the standby; A loses power",
		"only the cluster's own are admitted; a change of Nodes closes no session", "B", plainTextClients},
}

const (
	// notAuthorized is a SQLSTATE.
	notAuthorized = "28000"
	// storageAddress is that of the agent's second interface, which doesn't lead to the virtual address.
	storageAddress = "172.30.0.4"
)

// storeAgent stores the Node of the host Client, whose node-ip is on its second interface.
func (t *Trial) storeAgent(flannelAddress string) {
	node := core.Node{
		Annotations: map[string]string{"flannel.alpha.coreos.com/public-ip": flannelAddress},
		Status:      core.NodeStatus{Addresses: []core.NodeAddress{{Type: core.NodeInternalIP, Address: storageAddress}}},
	}
	raw, err := node.Marshal()
	t.Must(err)
	envelope, err := (&runtime.Unknown{Raw: raw}).Marshal()
	t.Must(err)

	t.call("store the Node", func(ctx context.Context) error {
		_, err := t.Clients[VIP].Put(ctx, "/registry/minions/agent", "k8s\x00"+string(envelope))
		return err
	})
}

// psqlIsEncrypted connects from the host Client.
func (t *Trial) psqlIsEncrypted(uri string) {
	t.Until("psql uses TLS", serveWithin, func(context.Context) string {
		out, err := t.Net.Run(Client, "", "psql", "-Xw", uri, "-c", `\conninfo`)
		if err != nil {
			return err.Error()
		}
		return lacks(out, []string{"TLSv1.3"})
	})
}

func plainTextClients(t *Trial) {
	password := filepath.Join(t.Net.Dir(), "password")
	t.Must(os.WriteFile(password, []byte(applicationPassword), 0o600))
	configure := func(more string) {
		section := fmt.Sprintf("applications: {port: 5432, databases: [{name: chat, password_file: %s}], %s}",
			password, more)
		t.Must(t.shimctl(t.A, section, []string{"config", "set"}))
	}
	configure("")
	uri := fmt.Sprintf("postgresql://chat:%s@%s:5432/chat", applicationPassword, VIPs[0])
	t.Must(t.shimctl(t.B, "", []string{"database", "create", "chat"}, uri+"\n"))

	t.Logf("the client is no Node yet")
	client := application{t, Client, "chat"}
	t.psqlIsEncrypted(uri)
	client.gets(notAuthorized, "SELECT")

	t.Logf("the standby connects from an address that only it knows")
	route := fmt.Sprintf("%s dev %s src %s", VIPs[0], testnet.Interface, spareAddress)
	t.onHost(t.B, fmt.Sprintf("ip address add %s/32 dev %s; ip route add %s", spareAddress, testnet.Interface, route))
	ofStandby := application{t, t.B, "chat"}.session("SELECT")
	defer pgsession.CloseSession(ofStandby)

	t.Logf("the client becomes an agent, with flannel on the servers' network")
	t.Must(t.Net.AddInterface(Client, "eth1"))
	t.onHost(Client, "ip address add "+storageAddress+"/24 dev eth1")
	t.storeAgent(t.Net.Address(Client))
	t.Must(client.once("SELECT"))
	ofAgent := client.session("SELECT")
	defer pgsession.CloseSession(ofAgent)

	t.Logf("flannel moves to the second interface, so the Node no longer shows the first")
	t.storeAgent(storageAddress)
	client.gets(notAuthorized, "SELECT")
	t.Must(ofAgent.Ping(t.ctx))

	refusal := fmt.Sprint(client.once("SELECT"))
	remedy := regexp.MustCompile(`add (\S+) to applications\.(\w+)`).FindStringSubmatch(refusal)
	if remedy == nil || !strings.Contains(refusal, "sslmode=require") {
		t.Fatalf("the refusal lacks a remedy: %s", refusal)
	}
	t.psqlIsEncrypted(uri + "?sslmode=require")
	configure(fmt.Sprintf("%s: [%s]", remedy[2], remedy[1]))
	t.Must(client.once("SELECT"))
	t.Must(ofAgent.Ping(t.ctx))
	t.Must(ofStandby.Ping(t.ctx))

	t.onHost(t.B, fmt.Sprintf("ip route del %s; ip address del %s/32 dev %s", route, spareAddress, testnet.Interface))
	t.PowerOff(t.A)
	t.Serves(t.B)
	t.psqlIsEncrypted(uri)
	client.gets("", "SELECT")
}
