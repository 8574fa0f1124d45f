package controlplane

import (
	"encoding/base64"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

func TestDatabaseCreate_WritesOnlyItsOwnSecret(t *testing.T) {
	ctx := t.Context()
	shim := startShim(t)
	p := newPlane(t, os.Getenv(programsEnv))
	defer p.stop(t)
	primary := shim.Primary(ctx)
	must(t, shim.Stop(ctx, cluster.Other(primary))) // on one machine, both can't have the same --listen
	p.startAPI(t, shim.datastore(primary))
	create := func(line string, code int, want string) string {
		t.Helper()
		args := []string{"--socket", shim.SocketPath(primary), "database", "create", "--kubeconfig", p.credentials.kubeconfig}
		cmd := exec.CommandContext(ctx, shim.binaries.Shimctl, append(args, strings.Fields(line)...)...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
			t.Fatalf("%s: %v, want exit code %d and %q in:\n%s", line, err, code, want, out)
		}
		return string(out)
	}
	api := p.client.Resource(schema.GroupVersionResource{Version: "v1", Resource: "secrets"}).Namespace("default")
	workingURI := func(keys int) string {
		t.Helper()
		secret, err := api.Get(ctx, "app", metav1.GetOptions{})
		must(t, err)
		data, _, err := unstructured.NestedStringMap(secret.Object, "data")
		must(t, err)
		uri, err := base64.StdEncoding.DecodeString(data["uri"])
		if err != nil || len(data) != keys {
			t.Fatalf("%v: %v", data, err)
		}
		must(t, exec.CommandContext(ctx, "psql", "-Xwc", "SELECT", string(uri)).Run())
		return string(uri)
	}
	patch := func(change string) {
		_, err := api.Patch(ctx, "app", types.MergePatchType, []byte(change), metav1.PatchOptions{})
		must(t, err)
	}

	create("shop --secret app", 2, "NAMESPACE/NAME")
	create("shop --secret none/app", 1, "kubectl create namespace none")
	create("shop", 1, "--listen")
	create(fmt.Sprintf("shop --listen 127.0.0.1:%d --secret default/app", testenv.Port(t)), 0, "Wrote")
	create("shop --secret default/app", 0, workingURI(11))
	patch(`{"stringData": {"extra": "kept"}}`)
	create("shop --secret default/app --new-password", 0, "Wrote")

	// The steps after a theft, for a database that shares its user with the Secret's.
	create("logs --user shop", 0, "")
	stolen := workingURI(12)
	page, err := os.ReadFile("../../../docs/operate/security.md")
	must(t, err)
	commands := regexp.MustCompile(`sudo shimctl database create (.*)`)
	step := strings.Replace(commands.FindStringSubmatch(string(page))[1], "NAME", "logs", 1)
	for _, printed := range commands.FindAllStringSubmatch(create(step, 0, ""), -1) {
		create(printed[1], 0, "Wrote")
	}
	workingURI(12)
	if exec.CommandContext(ctx, "psql", "-Xwc", "SELECT", stolen).Run() == nil {
		t.Error("the stolen password still works")
	}

	create("other --secret default/app", 1, "wasn't written for this database")
	patch(`{"metadata": {"annotations": null}}`)
	create("shop --secret default/app --new-password", 1, "nothing was changed")
	workingURI(12)
}
