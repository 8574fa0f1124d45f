package site

import (
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

// Debian 12 has Docker 20.10, like many a NAS. integration/e2e/image tests the witness's behavior in a
// container; this tests the page's commands.
func TestWitnessContainer(t *testing.T) {
	s := New(t, WithPostgres)
	page, nas := ReadSection(t, "docs/start/other-installs.md", "The witness in a container"), s.Witness
	build := exec.CommandContext(t.Context(), "sh", "-c", page.Command("make image")+` ARCHS="$0" DIST="$1"`,
		runtime.GOARCH, s.Share())
	build.Dir = "../.."
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("make image: %v\n%s", err, out)
	}
	Wait(s.Node1.Install("kineshim"), s.Node2.Install("kineshim"), nas.Start(aptInstall+"docker.io podman >/dev/null"))

	load := "cd /lab/share; " + page.Command("docker load")
	image := regexp.MustCompile(`localhost/raftwitness:\S+`).FindString(nas.Run(load, "Loaded image"))
	nas.Run(strings.Replace(load, "docker load", "podman load", 1), image)

	joins := JoinCommands(s.Node1.Run("kineshim init"))
	token := regexp.MustCompile(`kj1\.\S+`).FindString(joins[1])
	run := func(token string) {
		nas.Run(strings.NewReplacer("kj1.AbC...", token, "localhost/raftwitness:VERSION", image).
			Replace(page.Command("docker run")))
	}
	run(token)
	s.Node2.Run(joins[0], "Automatic failover is armed")
	nas.Until(page.Block("docker logs"), "voting in this cluster")

	s.Logf("the container is recreated without the token, as in an upgrade")
	nas.Run(page.Command("docker stop"))
	run("")
	s.Node1.Run("shimctl wait")

	s.Logf("after a power cut, it starts by itself, and votes in a failover")
	nas.PowerOff()
	s.PowerOn(nas)
	s.Node1.Run("shimctl wait")
	primary, standby := s.Primary()
	primary.PowerOff()
	standby.Run("shimctl wait --for primary=" + standby.Name)
	page.RequireAllUsed()
}
