package site

import (
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

//go:embed scanner.sh
var scannerScript string

const scannerManifest = `apiVersion: v1
kind: Service
metadata: {name: scanner}
spec: {type: NodePort, selector: {app: scanner}, ports: [{port: 80, nodePort: 30093}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: scanner}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: scanner}}
  template:
    metadata: {labels: {app: scanner}}
    spec:
      volumes:
      - {name: documents, persistentVolumeClaim: {claimName: documents}}
      - {name: index, persistentVolumeClaim: {claimName: index}}
      - {name: inbox, persistentVolumeClaim: {claimName: inbox}}
      - {name: script, configMap: {name: scanner}}
      containers:
      - name: main
        image: ` + cashierImage + `
        args: [sh, /script/scanner.sh]
        volumeMounts:
        - {name: documents, mountPath: /documents}
        - {name: index, mountPath: /index}
        - {name: inbox, mountPath: /inbox}
        - {name: script, mountPath: /script}
`

const addProbes = `probe='{httpGet: {port: 80}, periodSeconds: 2, timeoutSeconds: 2, initialDelaySeconds: 2}'
	kubectl patch deployment vault -p "spec: {template: {spec: {containers:
	  [{name: main, livenessProbe: $probe, readinessProbe: $probe}]}}}"
	kubectl rollout status deployment vault --timeout 2m`

// receiptClient writes numbered receipts to a URL, and prints each acknowledged one with the time.
const receiptClient = `for ((n = 1; n < 10000; n++)); do
		[[ $(curl -s -m 1 "$1/cgi-bin/put?$n") != stored ]] || echo "$n ${EPOCHREALTIME/./}"
		sleep 0.3
	done`

var officePorts = map[string]string{"vault": "30091", "books": "30092", "scanner": "30093"}

// office is a bank with a third application, and a client for each on the witness. vault has probes.
type office struct{ *bank }

// newOffice starts all applications on node1, and gives node2 a small disk for volumes.
func newOffice(t *testing.T, smallDisk string) office {
	s := office{newBank(t)}
	s.Node2.Run("mkdir -p " + storageDir + "; mount -t tmpfs -o mode=700,size=" + smallDisk + " small " + storageDir)

	h := s.Node1
	claimFormat, _, _ := strings.Cut(cashierFormat, "---")
	for _, name := range []string{"documents", "index", "inbox"} {
		fill := strings.NewReplacer("$name", name, "$source", s.vault.source, "$node", h.Name).Replace
		h.Write("/root/claim.yaml", fill(claimFormat))
		h.Write("/root/provision", fill(provision))
		h.Run("kubectl create -f claim.yaml; . provision")
	}
	h.Write("/root/scanner.sh", scannerScript)
	h.Write("/root/scanner.yaml", scannerManifest)
	h.Run("kubectl create configmap scanner --from-file scanner.sh; kubectl create -f scanner.yaml")
	h.Run(strings.ReplaceAll(addProbes, "\t", ""))

	s.Witness.Write("/root/client", receiptClient)
	for name := range officePorts {
		s.Witness.Run(fmt.Sprintf("systemd-run -u %s -p StandardOutput=file:/root/%[1]s bash /root/client %s",
			name, s.url(name)))
		s.awaitWrite(name, h)
	}
	return s
}

func (s office) url(name string) string { return "http://" + s.Node2.Address + ":" + officePorts[name] }

type receipt struct {
	number string
	at     time.Time
}

func (s office) acknowledged(name string) (all []receipt) {
	for line := range strings.Lines(s.Witness.until("cat /root/" + name)) {
		var number string
		var micros int64
		_, err := fmt.Sscan(line, &number, &micros)
		s.must(err)
		all = append(all, receipt{number, time.UnixMicro(micros)})
	}
	return all
}

// awaitWrite waits until an application runs on a server, and acknowledges another write.
func (s office) awaitWrite(name string, on *Host) {
	s.t.Helper()
	on.until("test $(kubectl get pod -l app=" + name + " -o jsonpath={..nodeName}) = " + on.Name)
	s.Witness.until(fmt.Sprintf("test $(wc -l </root/%s) -gt %d", name, len(s.acknowledged(name))))
}

// requireReceipts requires that an application has all writes that it acknowledged before a time.
func (s office) requireReceipts(name string, before time.Time) {
	s.t.Helper()
	wanted := slices.DeleteFunc(s.acknowledged(name), func(r receipt) bool { return r.at.After(before) })
	stored := strings.Fields(s.Witness.until("curl -sS -m 10 "+s.url(name)+"/cgi-bin/list", "end"))

	lost := slices.DeleteFunc(slices.Clone(wanted), func(r receipt) bool { return slices.Contains(stored, r.number) })
	if len(lost) > 0 || len(wanted) == 0 {
		s.t.Fatalf("%s has lost these of %d acknowledged writes: %v", name, len(wanted), lost)
	}
	s.Logf("%s has all %d acknowledged writes", name, len(wanted))
}

// longestGap returns the longest time without an acknowledged write that ended after a time.
func (s office) longestGap(name string, since time.Time) (longest time.Duration) {
	all := s.acknowledged(name)
	for i := 1; i < len(all); i++ {
		if all[i].at.After(since) {
			longest = max(longest, all[i].at.Sub(all[i-1].at))
		}
	}
	return longest
}

// advisedCommand matches a command at the end of a line of advice, and the server to run it on.
var advisedCommand = regexp.MustCompile(`(?m)on (node\d): (sudo .*)$`)

// advisedOn returns the commands in a text, and requires that all are for one server.
func (s *Site) advisedOn(h *Host, text string) (commands []string) {
	s.t.Helper()
	for _, found := range advisedCommand.FindAllStringSubmatch(text, -1) {
		if found[1] != h.Name {
			s.t.Fatalf("got the advice %q, want one for %s", found[0], h.Name)
		}
		commands = append(commands, found[2])
	}
	if len(commands) == 0 {
		s.t.Fatalf("there is no command in: %s", text)
	}
	return commands
}
