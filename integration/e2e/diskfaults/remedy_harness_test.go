package diskfaults

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/checks"
)

// The tests of remedies take their commands from the status and from the manual, and end healthy.

// remedyRig returns a cluster for one test, its primary and its standby.
func remedyRig(t *testing.T) (r *rig, primary, standby string) {
	return newRig(t, clusterDir(t)).spend()
}

// shimctl runs a command on a node, with the given answer to its question.
func (r *rig) shimctl(node, answer string, args ...string) (string, error) {
	r.t.Helper()
	b, err := binaries()
	r.must(err)
	cmd := exec.CommandContext(r.ctx, b.Shimctl, append([]string{"--socket", r.SocketPath(node)}, args...)...)
	cmd.Stdin = strings.NewReader(answer + "\n")
	out, err := cmd.CombinedOutput()
	r.logf("on %s: shimctl %s: %v\n%s", node, strings.Join(args, " "), err, out)
	return string(out), err
}

// advice waits until a remedy in the node's status matches a pattern, and returns the match.
func (r *rig) advice(node, pattern string) (match string) {
	r.t.Helper()
	r.untilStatus(node, "the status advises "+pattern, func(s *proto.StatusResponse) bool {
		match = regexp.MustCompile(pattern).FindString(strings.Join(checks.Report(s).Do(), "\n"))
		return match != ""
	})
	return match
}

// follow runs the advised shimctl command whose arguments match a pattern.
func (r *rig) follow(node, pattern, answer string) error {
	r.t.Helper()
	_, err := r.shimctl(node, answer, strings.Fields(r.advice(node, "shimctl "+pattern))[1:]...)
	return err
}

// runVerify runs shimctl verify for its effects. Its exit code is also about the other copy.
func (r *rig) runVerify(node string) string {
	out, _ := r.shimctl(node, "", "verify")
	return out
}

// findsDamage requires that a requested scrub reports each of the nodes as damaged.
func (r *rig) findsDamage(nodes ...string) {
	r.t.Helper()
	for _, node := range nodes {
		r.until(node+" finds the damage", func() string {
			if isDamaged(r.status(node)) {
				return ""
			}

			results, err := r.verifyVia(node)
			if v := results[r.Name(node)]; v.GetResult() != proto.VerifyDamaged {
				return fmt.Sprintf("verify: %v, error %v", v, err)
			}
			return ""
		})
	}

	if r.NoDamageFound() == nil {
		r.t.Error("NoDamageFound misses this verdict, so it would miss false ones in other tests")
	}
}

// endsHealthy waits for that without another command, and then has both copies scrubbed.
func (r *rig) endsHealthy() {
	r.t.Helper()
	notAboutTmpfs := func(c health.Condition) bool { return c.Code != healthcode.VoterVolatile }
	for _, node := range cluster.DataNodes {
		r.untilStatus(node, "the cluster is healthy", func(s *proto.StatusResponse) bool {
			return checks.Report(s).Where(notAboutTmpfs).Healthy()
		})
	}
	r.verifyAndArm()
	r.must(r.askShop(r.ctx, r.primary()))
}

// setUpBackup returns the destination and the recovery key's file, once everything is stored.
func (r *rig) setUpBackup(primary string) (destination, keyFile string) {
	dir := clusterDir(r.t)
	r.t.Cleanup(func() { os.RemoveAll(dir) })
	r.must(os.Chmod(dir, 0o777))
	destination, keyFile = filepath.Join(dir, "backup"), filepath.Join(dir, "key")
	out, err := r.shimctl(primary, "", "backup", "setup", destination, "--same-disk", "--interval", "1s")
	r.must(err)
	r.must(os.WriteFile(keyFile, regexp.MustCompile(`AGE-SECRET-KEY-\S+`).Find([]byte(out)), 0o644))
	_, err = r.shimctl(primary, "", "backup", "now")
	r.must(err)
	return destination, keyFile
}

// settledFile writes all pages on both nodes, and returns a relation's file below pgdata.
func (r *rig) settledFile(primary, database, relation string) string {
	r.sql(primary, database, "VACUUM (FREEZE, ANALYZE)")
	file := r.sql(primary, database, "SELECT pg_relation_filepath('"+relation+"')")[0]
	r.checkpoint(primary, cluster.Other(primary))
	return file
}

// flipByte gives a file's second page a wrong checksum. A second call undoes that.
func (r *rig) flipByte(node, file string) {
	const offset = pageBytes + 4000
	path := filepath.Join(r.pgdata(node), file)
	content, err := os.ReadFile(path)
	r.must(err)
	r.must(overwrite(path, offset, []byte{^content[offset]}))
}

// damageBoth has both nodes find the same damage.
func (r *rig) damageBoth(primary, file string) {
	for _, node := range cluster.DataNodes {
		r.flipByte(node, file)
	}
	r.bothFindDamage(primary)
}

// bothFindDamage pauses failover until they have, so that the primary stays the same.
func (r *rig) bothFindDamage(primary string) {
	_, err := r.shimctl(primary, "", "pause")
	r.must(err)
	r.findsDamage(cluster.DataNodes...)
	_, err = r.shimctl(primary, "", "resume")
	r.must(err)
}

// emergencyLines returns the lines that match a pattern in a section of the emergency page.
func emergencyLines(t *testing.T, heading, pattern string) []string {
	page, err := os.ReadFile("../../../docs/recover/emergency.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "### "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	lines := regexp.MustCompile("(?m)"+pattern).FindAllString(section, -1)
	if len(lines) == 0 {
		t.Fatalf("no commands below %q", heading)
	}
	return lines
}
