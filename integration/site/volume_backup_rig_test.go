package site

import (
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

//go:embed cashier.sh
var cashierScript string

const (
	cashierImage = "lab.invalid/sqlite:1"
	storageDir   = "/var/lib/rancher/k3s/storage"
)

const localPathClass = `apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: local-path, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: rancher.io/local-path
volumeBindingMode: WaitForFirstConsumer
reclaimPolicy: Delete
`

const cashierFormat = `apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: $name, annotations: {volume.kubernetes.io/selected-node: $node}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: Service
metadata: {name: $name}
spec: {type: NodePort, selector: {app: $name}, ports: [{port: 80, nodePort: $port}]}
---
apiVersion: apps/v1
kind: $kind
metadata: {name: $name}
spec:
  selector: {matchLabels: {app: $name}}
  template:
    metadata: {labels: {app: $name}}
    spec:
      volumes:
      - {name: data, persistentVolumeClaim: {claimName: $name}}
      - {name: script, configMap: {name: cashier}}
      containers:
      - name: main
        image: ` + cashierImage + `
        args: [sh, /script/cashier.sh, $journal]
        volumeMounts: [{name: data, mountPath: /data}, {name: script, mountPath: /script}]
`

// provision does what local-path-provisioner and k3s's setup script do for a claim.
const provision = `uid=$(kubectl get pvc $name -o jsonpath={.metadata.uid})
dir=` + storageDir + `/pvc-${uid}_default_$name
mkdir -m 0777 -p $dir; chmod 700 $dir/..
kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata:
  name: pvc-$uid
  annotations: {local.path.provisioner/selected-node: $node, pv.kubernetes.io/provisioned-by: rancher.io/local-path}
spec:
  $source
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  claimRef: {apiVersion: v1, kind: PersistentVolumeClaim, namespace: default, name: $name, uid: $uid}
  persistentVolumeReclaimPolicy: Delete
  storageClassName: local-path
  volumeMode: Filesystem
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$node]}]}]}
END`

// cashier is a pod that runs cashier.sh, with a claim of the same name.
type cashier struct {
	name, kind, journal, source, port string
	// created is the file with which it marked its first, empty volume.
	created string
}

func (c *cashier) claim() string { return "default/" + c.name }

// dir returns the directory that Kubernetes has for the claim now.
func (c *cashier) dir(h *Host) string {
	return h.until("kubectl get pv -o jsonpath={.spec..path} $(kubectl get pvc " + c.name + " -o jsonpath={..volumeName})")
}

// bank is a site with k3s, a NAS, and a cashier on each type of volume that local-path-provisioner has.
type bank struct {
	*shop
	vault, books *cashier
	recoveryKey  string
}

// bankStage has no cashiers yet, because tests require that their containers have never restarted.
var bankStage = Stage{
	Name: "bank",
	Build: func(s *Site) {
		s.addImage("sqlite", cashierImage, runsBusybox)
		K3s.Build(s)
		Wait(s.Node1.equip(), s.Node2.equip())
	},
	Await: K3s.Await,
}

// newBank starts both cashiers on node1.
func newBank(t *testing.T) *bank { return newBankFrom(t, bankStage, storageDir) }

func newBankFrom(t *testing.T, stage Stage, storage string) *bank {
	s := &bank{
		shop:  &shop{Site: NewFrom(t, stage)},
		vault: &cashier{name: "vault", kind: "Deployment", journal: "wal", port: "30091", source: "local: {path: $dir}"},
		books: &cashier{name: "books", kind: "StatefulSet", journal: "delete", port: "30092",
			source: "hostPath: {path: $dir, type: DirectoryOrCreate}"},
	}
	s.receiveAlarms()
	h := s.Node1
	h.Write("/root/cashier.sh", cashierScript)
	h.Write("/root/class.yaml", localPathClass)
	h.Run("kubectl create configmap cashier --from-file cashier.sh; kubectl create -f class.yaml")
	for _, c := range s.cashiers() {
		fill := strings.NewReplacer("$name", c.name, "$kind", c.kind, "$journal", c.journal, "$port", c.port,
			"$source", c.source, "$node", h.Name, storageDir, storage).Replace
		h.Write("/root/cashier.yaml", fill(cashierFormat))
		h.Write("/root/provision", fill(provision))
		h.Run("kubectl create -f cashier.yaml; . provision")
	}
	for _, c := range s.cashiers() {
		c.created, _ = s.ask(h, c)
	}
	return s
}

// equip mounts the NAS, also after a reboot, and installs the programs that judge a volume.
func (h *Host) equip() (result func() string) {
	return h.Start(`mkdir /mnt/nas; echo '/lab/nas /mnt/nas none bind,nofail' >>/etc/fstab; mount /mnt/nas
		chown kineshim /mnt/nas; apt-get install -y -qq sqlite3 attr &>/dev/null`)
}

func (s *bank) cashiers() []*cashier { return []*cashier{s.vault, s.books} }

// ask waits for a cashier's answer through a server's node port.
func (s *bank) ask(h *Host, c *cashier) (created string, transfers int) {
	s.t.Helper()
	out := h.until(fmt.Sprintf("curl -sSf -m 2 http://%s:%s | grep -E ' [0-9]+$'", h.Address, c.port))
	_, err := fmt.Sscan(out, &created, &transfers)
	s.must(err)
	return created, transfers
}

// awaitCashiers waits until both cashiers write to their original databases, on the given server.
func (s *bank) awaitCashiers(h *Host) {
	s.t.Helper()
	for _, c := range s.cashiers() {
		_, first := s.ask(h, c)
		s.await(c.name+" writes", func() string {
			created, transfers := s.ask(h, c)
			if created != c.created {
				s.t.Fatalf("%s has started on an empty volume", c.name)
			}
			if transfers == first {
				time.Sleep(100 * time.Millisecond)
				return "it doesn't"
			}
			return ""
		})
		h.until("test $(kubectl get pod -l app=" + c.name + " -o jsonpath={..nodeName}) = " + h.Name)
	}
}

const (
	volumesPage  = "docs/set-up/volumes.md"
	setUpVolumes = "shimctl backup setup /mnt/nas/kineshim --volumes"
	backUpNow    = "shimctl volumes backup"
	// hourPasses makes every volume due, by spoiling the record of its last attempt.
	hourPasses = `systemctl stop --quiet kineshim-volumes
		for uid in $(kubectl get pvc -o jsonpath={..uid}); do
			install -D /dev/null /var/lib/kineshim-volumes/work/$uid.attempt
		done; `
	runUnit = "systemctl start --wait kineshim-volumes"
	// hurryTimer starts the unit every 2 s instead of every minute, so that a killed job soon resumes.
	hurryTimer = "systemd-run -u hurry --on-active 1 --on-unit-active 2 --timer-property AccuracySec=1 " +
		"systemctl start kineshim-volumes"
)

// setUp turns backups on, and waits for the unit's first ones.
func (s *bank) setUp() {
	s.t.Helper()
	s.recoveryKey = regexp.MustCompile(`AGE-SECRET-KEY-\S+`).FindString(s.Node1.Run(setUpVolumes, "Verified"))
	s.Node1.Run(runUnit + "; journalctl -u kineshim-volumes")
	s.awaitBackups(s.Node2)
}

// awaitBackups waits until a server lists a backup of each cashier's volume.
func (s *bank) awaitBackups(h *Host) {
	s.t.Helper()
	type volume struct{ LastBackup time.Time }
	awaitJSON(h, "shimctl volumes -o json", "all volumes have a backup", func(list struct{ Volumes []volume }) bool {
		lacksBackup := slices.ContainsFunc(list.Volumes, func(v volume) bool { return v.LastBackup.IsZero() })
		return len(list.Volumes) == len(s.cashiers()) && !lacksBackup
	})
}

// audit returns a command that prints the number of transfers in a copy of a volume, if that is intact.
func audit(dir string) string {
	return `sqlite3 ` + dir + `/bank.db 'PRAGMA integrity_check(1); SELECT sum(balance), count(*) FROM accounts;
		SELECT n FROM transfers' | xargs | awk '/^ok 0[|]10000 /{print $3; exit} {print; exit 1}'`
}

// auditBackup requires that the last backup is intact, and returns its number of transfers.
func (s *bank) auditBackup(h *Host, c *cashier) int {
	s.t.Helper()
	h.Run("rm -rf /root/copy; shimctl volumes restore " + c.claim() + " --to /root/copy; test -e copy/" + c.created)
	transfers, err := strconv.Atoi(h.Run(audit("/root/copy")))
	s.must(err)
	return transfers
}

// backUp requires that a command creates a new, intact backup of both volumes.
func (s *bank) backUp(h *Host, command string) {
	s.t.Helper()
	before := map[*cashier]int{}
	for _, c := range s.cashiers() {
		_, before[c] = s.ask(h, c)
	}
	h.Run(command)
	for _, c := range s.cashiers() {
		if got := s.auditBackup(h, c); got < before[c] {
			h.Try("shimctl volumes")
			s.t.Errorf("the last backup of %s has %d transfers, but it had made %d before", c.name, got, before[c])
		}
	}
}

// requireNoEmptyStart looks for the mark of such a start, also in directories that were set aside.
func (s *bank) requireNoEmptyStart(h *Host) {
	s.t.Helper()
	if marks := h.Run(fmt.Sprintf("find /var/lib/rancher -name 'created-*' ! -name %s ! -name %s",
		s.vault.created, s.books.created)); marks != "" {
		s.t.Fatalf("an application has started on an empty volume: %s", marks)
	}
}

// requireBlocked waits until the kubelet has failed to start both cashiers.
func (s *bank) requireBlocked(h *Host) {
	s.t.Helper()
	for _, c := range s.cashiers() {
		h.Until(`journalctl _SYSTEMD_INVOCATION_ID=$(systemctl show --value -p InvocationID k3s) -o cat |
			grep 'MountVolume.* failed.* pod "` + c.name + `-.*directory' | tail -1`)
	}
	h.Run("! pgrep sqlite3")
	s.requireNoEmptyStart(h)
}

// restore requires that both cashiers work on a server within a minute of a command.
func (s *bank) restore(h *Host, command string) {
	s.t.Helper()
	began := time.Now()
	h.Run(answer("replace files", command), "Restored")
	s.awaitCashiers(h)
	took := time.Since(began)
	s.Logf("the applications answer %.1f s after the command", took.Seconds())
	if took > time.Minute {
		s.t.Error("the limit is a minute")
	}
	s.requireNoEmptyStart(h)
}

// printed returns the commands in a text that match a pattern, as a script.
func (s *Site) printed(text, pattern string) string {
	s.t.Helper()
	commands := regexp.MustCompile(pattern).FindAllString(text, -1)
	if len(commands) == 0 {
		s.t.Fatalf("there is no %q in: %s", pattern, text)
	}
	return strings.Join(commands, "\n")
}
