package site

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// plantSecrets configures one secret of each kind. Each contains PLANTED, as do the stored values. The
// scripts print secrets that no configuration has.
const plantSecrets = `cd /etc/kineshim
for name in mail url token webhook heartbeat page database; do echo "PLANTED-$name" >$name; done
sed -i 's,^,http://127.0.0.1:1/,' url heartbeat
printf 'ip=127.0.0.1\npassword=PLANTEDfence\n' >fence
printf 'PLANTED-access-key\nPLANTED-secret-key\n' >s3
printf '#!/bin/sh\necho "$@" PLANTED-in-script; exit 1\n' >script
printf '#!/bin/sh\ncat; echo PLANTED-in-agent; exit 1\n' >agent
chmod +x script agent
cat >>kineshim.yaml <<END
# PLANTED-comment
page: {password_file: $PWD/page}
workloads: {fence: {node2: {command: [$PWD/agent], options_file: $PWD/fence}}}
vips: [{address: ` + VIP + `, hook: [$PWD/script, PLANTED-hook]}]
backup: {to: s3://bucket/shop, endpoint: 'http://127.0.0.1:1', credentials_file: $PWD/s3}
alarms:
  not_armed_after: 10s
  command: [$PWD/script, PLANTED-argument]
  mail: {server: '127.0.0.1:1', to: [a@example.net], from: b@example.net, user: b, password_file: $PWD/mail}
  heartbeat: {url_file: $PWD/heartbeat}
  webhooks:
  - {service: ntfy, url: 'http://127.0.0.1:1/PLANTED-topic', token_file: $PWD/token}
  - {service: ntfy, url_file: $PWD/url, user: b, password_file: $PWD/webhook}
END
kineshim --config kineshim.yaml --check
systemctl restart kineshim; shimctl wait; shimctl promote node1
shimctl config set <<<"applications: {listen: ['127.0.0.1:5555'],
  databases: [{name: wiki, user: wiki, password_file: $PWD/database}]}"`

func TestReport_HasNoSecretsOrValues(t *testing.T) {
	const command = "sudo shimctl report"
	s := New(t, WithPostgres)
	s.InstallPackages()
	output := s.CreateCluster("--k3s")
	h := s.Node1
	s.mountNAS()
	h.Write(registriesFile, "PLANTED-value")
	output += h.Run("shimctl backup setup /mnt/nas/kineshim")
	h.Run("grep -F " + encode("PLANTED-v") + " /var/lib/kineshim/host-files.json")
	h.Run(plantSecrets)
	h.Put("/registry/secrets/default/shop", "PLANTED-value")
	h.Until(`psql postgres://wiki:PLANTED-database@127.0.0.1:5555/wiki -c "SELECT 'PLANTED-row'::int" 2>&1 || true`,
		"invalid input syntax")
	h.Until("journalctl -u kineshim", "PLANTED-hook", "PLANTED-argument PLANTED-in-script")
	h.Run("shimctl doctor --wide || true", "PLANTED-in-agent")
	h.Run("grep PLANTED-row /var/lib/kineshim/postgres.log")

	// The log gets the secrets too, as if a server had quoted them in an error.
	const printSecrets = `cd /var/lib/kineshim; cat secrets.json k3s.json tls/ca.key; cd /etc/kineshim; ` +
		`cat mail url token webhook heartbeat page database fence s3`
	generated := regexp.MustCompile(`(kj1\.|AGE-SECRET-KEY-)\S+`).FindAllString(output, -1)
	h.Run("systemd-run --wait -u kineshim-leak sh -c '" + printSecrets + "; echo " + strings.Join(generated, " ") +
		"; echo end of leak; sleep 1'")
	secrets := slices.Concat(generated, []string{"PLANTED", encode("PLANTED-v")},
		regexp.MustCompile(`[\w+/]{24,}`).FindAllString(h.Run(printSecrets), -1))
	if len(secrets) < 10 {
		t.Fatalf("found only these secrets: %q", secrets)
	}

	check := func(wanted ...string) {
		t.Helper()
		s.Logf("%s", h.Run("rm -rf /tmp/r; mkdir /tmp/r; cd /tmp/r; "+command+"; tar xf *.tar.gz --strip-components 1; "+
			"rm *.tar.gz; cat versions.txt settings.txt errors.txt", "Wrote"))
		always := []string{"Debian", `"findings"`, "starting kineshim", "end of leak", "database system is ready"}
		for line := range strings.Lines(h.Run("zcat -f /tmp/r/*", append(always, wanted...)...)) {
			if slices.ContainsFunc(secrets, func(secret string) bool { return strings.Contains(line, secret) }) {
				t.Errorf("the report has a secret: %.300q", line)
			}
		}
	}
	check("goroutine profile: total", "inuse_space", `"conditions"`, `"events"`, "applications.databases.0.name: wiki")
	h.Run("cd /tmp/r; ! "+command+" versions.txt; grep Debian versions.txt", "name a new file")

	h.Run("echo '  password: PLANTED-by-mistake' >>/etc/kineshim/kineshim.yaml; systemctl restart kineshim || true")
	check("no node is reachable", "alarms.mail.server: 127.0.0.1:1")
}
