package databasecmd

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/workloadscmd"
	"kineshim/internal/k3s/k3sdata"
	"kineshim/proto"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

// secretsTimeout limits how long the check of the Secrets delays another command.
const secretsTimeout = 15 * time.Second

// ReportOutdatedSecrets prints a command for each Secret from create whose database has another
// address now.
func ReportOutdatedSecrets(ctx context.Context, n *client.Node, out io.Writer) {
	ctx, cancel := context.WithTimeout(ctx, secretsTimeout)
	defer cancel()

	commands, err := secretUpdates(ctx, n)
	if commands != "" {
		fmt.Fprint(out, "These Secrets have a database's old address. While k3s is running, update them, "+
			"which keeps the\npasswords. Then restart the pods that use them.\n", commands)
	}
	if err != nil {
		fmt.Fprintf(out, "Warning: can't check the addresses in the databases' Secrets: %v\n"+
			"  When k3s is running, check them with: sudo shimctl database list\n", err)
	}
}

func secretUpdates(ctx context.Context, n *client.Node) (commands string, err error) {
	api := proto.NewDatabasesClient(n.Conn)
	databases, err := api.List(ctx, &proto.ListDatabasesRequest{})
	if err != nil || len(databases.Databases) == 0 {
		return "", err
	}
	all, err := readSecrets(ctx, n)
	if err != nil {
		return "", err
	}

	for _, s := range all {
		// Anyone may have written the annotation, so only a configured name gets into a command.
		d := databases.Find(s.Annotations[databaseAnnotation])
		host, port := string(s.Data["host"]), string(s.Data["port"])
		if !d.GetConfigured() || net.ParseIP(host) == nil { // a DNS name may follow the address
			continue
		}

		login, err := api.Login(ctx, &proto.DatabaseRequest{Name: d.Name})
		if err != nil {
			return commands, err
		}
		if host != login.Host || port != login.Port {
			commands += fmt.Sprintf("  sudo shimctl database create %s --secret %s/%s\n", d.Name, s.Namespace, s.Name)
		}
	}
	return commands, nil
}

// readSecrets prefers the datastore, which answers while k3s is stopped. Only the API server can
// read encrypted Secrets.
func readSecrets(ctx context.Context, n *client.Node) ([]core.Secret, error) {
	if all, err := k3sdata.Objects[core.Secret](ctx, etcdserverpb.NewKVClient(n.Conn), "/registry/secrets/"); err == nil {
		return all, nil
	}

	admin, _, err := workloadscmd.AdminOf(ctx, n, kubeconfig.K3sAdmin)
	if err != nil {
		return nil, err
	}
	return kube.List[core.Secret](ctx, admin, secrets, kube.Selector{Fields: "type=" + string(core.SecretTypeBasicAuth)})
}
