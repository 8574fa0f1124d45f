package site

import (
	"encoding/json"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"kineshim/integration/lab/testnet"
	"kineshim/restarts"
)

// These are the quickstart's steps after k3s, and the checks of their results.

// noteText is in a file in the volume.
const noteText = "only in the volume on node1"

const notesApplication = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: notes}
spec:
  selector: {matchLabels: {app: notes}}
  template:
    metadata: {labels: {app: notes}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
      containers:
      - name: web
        image: ` + ContainerImage + `
        args: [httpd, -f, -h, /data]
        volumeMounts: [{name: data, mountPath: /data}]
`

// backUp returns the recovery key that the user is shown.
func (s *quickstart) backUp() (recoveryKey string) {
	s.onServers(`mkdir /mnt/nas; echo '/lab/nas /mnt/nas none bind,nofail' >>/etc/fstab; mount /mnt/nas
		chmod 755 /mnt/nas`)

	const keyPrefix = "AGE-SECRET-KEY-"
	out := s.Node1.Type("", s.page.Block("backup setup"), keyPrefix)
	return regexp.MustCompile(keyPrefix + `\w+`).FindString(out)
}

// addVolume deploys an application with a volume on node1, and leaves its backup to the timer.
func (s *quickstart) addVolume() {
	h := s.Node1
	h.Write("/root/notes.yaml", localPathClass+"---\n"+notesApplication)
	h.Run("k3s kubectl apply -f /root/notes.yaml")
	h.Run(s.page.Command("annotate pvc"))

	// The file precedes the PersistentVolume, so that even the first backup has it.
	fill := strings.NewReplacer("$name", "data", "$node", h.Name, "$source", "local: {path: $dir}",
		"kubectl create", "echo '"+noteText+"' >$dir/note; kubectl create")
	h.Write("/root/provision", fill.Replace(provision))
	h.Run(". provision")
	h.Until("k3s kubectl wait --for=condition=Available deployment/notes")
}

// pushes are the messages that the stand-in for ntfy has received.
type pushes struct {
	mu    sync.Mutex
	texts []string
}

const ntfyTopic = "hard-to-guess"

func (p *pushes) receive(w http.ResponseWriter, r *http.Request) {
	var push struct{ Topic, Title, Message string }
	if err := json.NewDecoder(r.Body).Decode(&push); err != nil || push.Topic != ntfyTopic {
		http.Error(w, "that is no message for the topic", http.StatusBadRequest)
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.texts = append(p.texts, push.Title+"\n"+push.Message)
}

func (p *pushes) all() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.texts)
}

func (s *quickstart) addAlarms() {
	const address = router + ":8081"
	var ln net.Listener
	s.must(s.Net.In(testnet.Switch, func() (err error) {
		ln, err = net.Listen("tcp", address)
		return err
	}))
	s.serve(ln, s.ntfy.receive)

	s.Node1.Run(answer("http://"+address+"/"+ntfyTopic, s.page.Command("notify add")))
	s.awaitPush(0, "This is a test")
}

// awaitPush waits for a message with the text, after the given number of earlier messages.
func (s *quickstart) awaitPush(earlier int, text string) {
	s.t.Helper()
	s.await("ntfy has a message with "+text, func() string {
		received := strings.Join(s.ntfy.all()[earlier:], "\n\n")
		if !strings.Contains(received, text) {
			time.Sleep(retryEvery)
			return "it has: " + received
		}
		s.Logf("ntfy: %s", received)
		return ""
	})
}

func (s *quickstart) setWindow() {
	s.onServers(s.page.Block("unattended-upgrades"))
	s.onServers("test -e " + restarts.AllowRebootFile)
	s.onServers(`apt-config dump | grep -Fx 'APT::Periodic::Unattended-Upgrade "1";'`)

	command := s.page.Command("maintenance window")
	s.Node1.Run(command)
	_, window, _ := strings.Cut(command, "window ")
	s.Node2.CheckKey(restarts.WindowKey, window)
}

// requireObjectInBackup reads the backup on the witness, which has none of the servers' keys.
func (s *quickstart) requireObjectInBackup(recoveryKey string) {
	s.Witness.Write("/root/recovery-key", recoveryKey)
	s.Witness.Run("dpkg-deb --extract /lab/dist/kineshim_*.deb unpacked")
	s.Witness.Run("unpacked/usr/bin/shimctl backup show --from /lab/nas/kineshim --recovery-key-file recovery-key "+
		"secret/default/shop", encode("open for business"))
}

// requireFileInBackup reads the volume's backup without kineshim, on the server that lacks the volume.
func (s *quickstart) requireFileInBackup(recoveryKey string) {
	s.Node1.Until(s.page.Command("shimctl workloads"), s.page.Command("recovers from"))

	recipe := ReadPage(s.t, "docs/reference/backup-format.md").File("RESTIC_PASSWORD")
	fill := strings.NewReplacer("REPOSITORY", "/mnt/nas/kineshim/volumes/*", "SNAPSHOT", "latest")
	s.Node2.Write("/root/recovery-key", recoveryKey)
	s.Node2.Run(fill.Replace(recipe))
	s.Node2.Run("find files -name note -exec cat {} +", noteText)
}

// labWarning matches what doctor may rightly say about a busy machine whose hosts can't set the clock.
var labWarning = regexp.MustCompile(`clock is not synchronized|fdatasync|two round trips`)

// requireQuietDoctor doesn't stop the test, so that the failover tests run in any case.
func (s *quickstart) requireQuietDoctor() {
	type finding struct{ Check, Level, Found string }

	for _, h := range s.Servers() {
		doctor := s.page.Command("shimctl doctor")
		h.Try(doctor)
		report, err := readJSON[struct{ Findings []finding }](h, doctor+" -o json")
		if err != nil || len(report.Findings) == 0 {
			s.t.Errorf("doctor on %s has no findings: %v", h.Name, err)
		}

		for _, f := range report.Findings {
			isLabWarning := f.Level == "warn" && labWarning.MatchString(f.Found)
			if f.Level != "ok" && !isLabWarning {
				s.t.Errorf("doctor on %s: %s %s: %s", h.Name, f.Level, f.Check, f.Found)
			}
		}
	}
}

// requireNoIncident doesn't stop the test either.
func (s *quickstart) requireNoIncident() {
	for _, h := range s.Servers() {
		if history := h.Run("shimctl history"); strings.Contains(history, "Incident at") {
			s.t.Errorf("the installation has left an incident on %s:\n%s", h.Name, history)
		}
	}
}
