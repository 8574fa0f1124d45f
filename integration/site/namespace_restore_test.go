package site

import (
	"strings"
	"testing"
)

// awaitSelectedNode waits for the annotations on which local-path-provisioner acts.
const awaitSelectedNode = `for annotation in 'selected-node: $node' 'storage-provisioner: rancher.io/local-path'; do
		timeout 3m sh -c "until kubectl get pvc $name -o yaml | grep ' volume.kubernetes.io/$annotation'
			do sleep 1; done"
	done
`

func TestVolumeRestore_OfADeletedNamespace(t *testing.T) {
	s := newBank(t)
	s.setUp()
	h, clerk := s.Node1, &cashier{name: "clerk", port: "30093"}
	fill := strings.NewReplacer("$name", clerk.name, "$kind", "Deployment", "$journal", "wal", "$port", clerk.port,
		"$source", s.vault.source, "$node", h.Name, "default", "branch", "kubectl get", "kubectl -n branch get").Replace
	h.Write("/root/clerk.yaml", fill(cashierFormat))
	h.Write("/root/provision", fill(awaitSelectedNode+provision))
	h.Run(`kubectl create namespace branch; kubectl -n branch create configmap cashier --from-file cashier.sh
		kubectl -n branch create -f clerk.yaml; . provision`)
	created, _ := s.ask(h, clerk)
	h.Until("curl -sSf -m 5 'http://"+h.Address+":"+clerk.port+"/cgi-bin/put?1'", "stored")
	h.Run(backUpNow)

	s.Logf("the namespace is deleted, and the provisioner deletes its volume")
	h.Run(`volume=$(kubectl -n branch get pvc clerk -o jsonpath={..volumeName})
		kubectl delete namespace branch; kubectl delete pv $volume; rm -r ` + storageDir + `/${volume}_*`)

	provisioner := h.Start(". provision")
	h.Run("shimctl backup now; "+answer("undelete", "shimctl backup undelete branch"), "Undeleted")
	provisioner()

	s.requireServing(h, clerk, "1")
	if marks := h.Run("find " + storageDir + "/*_clerk* -name 'created-*' -printf '%f\\n'"); marks != created {
		t.Errorf("the volume has the marks %q, want only %q", marks, created)
	}
	s.awaitHealthy()
}
