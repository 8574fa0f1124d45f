package appsecret

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	core "k8s.io/api/core/v1"

	"kineshim/k3s/k3sdata"
	"kineshim/proto"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
	"kineshim/workloads/setup"
)

// secretsTimeout limits how long the check of the Secrets delays another command.
const secretsTimeout = 15 * time.Second

// ReportOutdated prints a command for each Secret from create whose database has another
// address, password or sslmode now.
func ReportOutdated(ctx context.Context, conn grpc.ClientConnInterface, out io.Writer) {
	ctx, cancel := context.WithTimeout(ctx, secretsTimeout)
	defer cancel()

	var found outdated
	err := found.search(ctx, conn)
	if found.commands != "" {
		fmt.Fprint(out, "These Secrets have a database's old address, password or sslmode. While k3s is running, "+
			"update them,\nwhich changes no database. Then restart the pods that use them.\n", found.commands)
	}
	if found.unproven != "" {
		fmt.Fprint(out, "These Secrets name a database, but may lack its password, and there is no record that root "+
			"wrote them.\nEither they are from before 0.8.0, or someone else has created them.\n", found.unproven)
	}
	if err != nil {
		fmt.Fprintf(out, "Warning: can't check the databases' Secrets: %v\n"+
			"  When k3s is running, check them with: sudo shimctl database list\n", err)
	}
}

// outdated has a line for each Secret that differs from its database's login.
type outdated struct {
	commands string
	// unproven names those that get no command, because it could give the password to a stranger.
	unproven string
}

func (o *outdated) search(ctx context.Context, conn grpc.ClientConnInterface) error {
	api := proto.NewDatabasesClient(conn)
	databases, err := api.List(ctx, &proto.ListDatabasesRequest{})
	if err != nil || len(databases.Databases) == 0 {
		return err
	}

	virtual, err := virtualAddresses(ctx, conn)
	if err != nil {
		return err
	}

	all, err := readSecrets(ctx, conn)
	if err != nil {
		return err
	}

	for _, s := range all {
		// Anyone may have written the annotation, so only a configured name gets into a command.
		d := databases.Find(s.Annotations[Annotation])
		if !d.GetConfigured() {
			continue
		}

		// The command must not give the password to a namespace that has lost the database, or never had it.
		inOtherNamespace := d.Namespace != "" && d.Namespace != s.Namespace
		if inOtherNamespace || s.Annotations[RequestAnnotation] != "" {
			continue
		}

		login, err := api.Login(ctx, &proto.DatabaseRequest{Name: d.Name})
		if err != nil {
			return err
		}

		// Login has no password if only a hash is stored.
		canCompare := len(login.Password) > 0
		hasPassword := canCompare && bytes.Equal(s.Data["password"], login.Password)
		hasOldPassword := canCompare && !hasPassword
		if !hasOldPassword && !hasOldAddress(s, login, virtual) && !hasOldSSLMode(s, login) {
			continue
		}

		recorded, err := isRecorded(ctx, etcdserverpb.NewKVClient(conn), &s, d.Name)
		if err != nil {
			return err
		}
		if recorded || hasPassword {
			o.commands += updateCommand(s, d)
		} else {
			o.unproven += fmt.Sprintf("  %s/%s, for %s\n", s.Namespace, s.Name, d.Name)
		}
	}
	return nil
}

func updateCommand(s core.Secret, d *proto.DatabaseInfo) string {
	target := d.Name
	if d.Namespace != "" {
		target += " --namespace " + d.Namespace
	}
	return fmt.Sprintf("  sudo shimctl database create %s --secret %s/%s\n", target, s.Namespace, s.Name)
}

func hasOldAddress(s core.Secret, login *proto.DatabaseLogin, virtual map[string]bool) bool {
	host, port := string(s.Data["host"]), string(s.Data["port"])

	// Without a virtual address, the login's changes with every switchover. A DNS name may follow it.
	if len(virtual) == 0 || net.ParseIP(host) == nil {
		return false
	}
	sameServer := host == login.Host || (virtual[host] && virtual[login.Host])
	return !sameServer || port != login.Port
}

// hasOldSSLMode reports a Secret from before accept_plain_text was set or removed. Other modes may be the
// operator's choice.
func hasOldSSLMode(s core.Secret, login *proto.DatabaseLogin) bool {
	uri, err := url.Parse(string(s.Data["uri"]))
	if err != nil || uri.Scheme == "" {
		return false
	}

	have, want := uri.Query().Get("sslmode"), SSLMode(login)
	return (have == "disable" && want == "") || (have == "" && want == "disable")
}

// virtualAddresses asks the node again, because the command may have changed them since it connected.
func virtualAddresses(ctx context.Context, conn grpc.ClientConnInterface) (map[string]bool, error) {
	st, err := proto.NewControlClient(conn).Status(ctx, &proto.StatusRequest{})
	if err != nil {
		return nil, err
	}

	addresses := map[string]bool{}
	for _, v := range st.Member(st.GetNode()).GetState().GetVips() {
		addresses[v.Address] = true
	}
	return addresses, nil
}

// readSecrets prefers the datastore, which answers while k3s is stopped. Only the API server can
// read encrypted Secrets.
func readSecrets(ctx context.Context, conn grpc.ClientConnInterface) ([]core.Secret, error) {
	if all, err := storedSecrets(ctx, etcdserverpb.NewKVClient(conn)); err == nil {
		return all, nil
	}

	admin, _, err := setup.Admin(ctx, etcdserverpb.NewKVClient(conn), kubeconfig.K3sAdmin)
	if err != nil {
		return nil, err
	}
	return kube.List[core.Secret](ctx, admin, secrets, kube.Selector{Fields: "type=" + string(core.SecretTypeBasicAuth)})
}

// storedSecrets returns the Secrets that create has written. It reads one at a time, and skips
// Helm's releases, which can add up to hundreds of megabytes.
func storedSecrets(ctx context.Context, kv etcdserverpb.KVClient) (ours []core.Secret, _ error) {
	keys, err := kv.Range(ctx, &etcdserverpb.RangeRequest{
		Key: []byte("/registry/secrets/"), RangeEnd: []byte("/registry/secrets0"), KeysOnly: true,
	})
	if err != nil {
		return nil, err
	}

	for _, entry := range keys.Kvs {
		key := string(entry.Key)
		if strings.Contains(key, "/sh.helm.release.") {
			continue
		}

		found, err := k3sdata.Objects[core.Secret](ctx, kv, key)
		if err != nil {
			return nil, err
		}
		if len(found) == 1 && found[0].Annotations[Annotation] != "" {
			ours = append(ours, found[0])
		}
	}
	return ours, nil
}
