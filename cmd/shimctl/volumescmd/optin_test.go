package volumescmd

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/exitcode"
)

func TestList_SaysWhereTheAcceptedLossComesFrom(t *testing.T) {
	list := func(items ...string) json.RawMessage {
		return json.RawMessage(`{"items": [` + strings.Join(items, ",") + `]}`)
	}
	deployment := func(name, value string) string {
		return fmt.Sprintf(`{"metadata": {"namespace": "shop", "name": %q}, "spec": {"template": {
			"metadata": {"annotations": {"kineshim/recover": %q}},
			"spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "data"}}]}}}}`, name, value)
	}
	const deployments = "/apis/apps/v1/deployments"

	s := newServer(t)
	if out := s.run("", "").Stdout + s.run("", "-o json").Stdout; strings.Contains(out, "recover") {
		t.Errorf("without an annotation, the list has:\n%s", out)
	}

	s.objects["/api/v1/namespaces"] = list(`{"metadata": {"name": "shop", "annotations": {"kineshim/recover": "1h"}}}`)
	s.run("", "").Expect(t, exitcode.OK, "shop/data: may lose 1h, from Namespace shop")

	s.objects[deployments] = list(deployment("web", "15m"))
	s.run("", "").Expect(t, exitcode.OK, "may lose 15m, from the pod template of Deployment web")
	s.run("", "-o json").Expect(t, exitcode.OK,
		`"acceptedLossSeconds": 900`, `"kind": "Deployment"`, `"podTemplate": true`)

	s.objects[deployments] = list(deployment("web", "15m"), deployment("worker", ""))
	s.run("", "").Expect(t, exitcode.OK, "shop/data: none", `Namespace shop says "1h"`, `Deployment web says "15m"`)
	s.run("", "-o json").Expect(t, exitcode.OK, `"acceptedLossSeconds": 0`, `"reason": "has workloads that disagree`)

	s.objects[deployments] = "no list"
	s.run("", "").Expect(t, exitcode.OK, "shop/data: none", "can't be read: list deployments")
}
