package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/enroll/witnessenroll"
	"kineshim/internal/record"
	"kineshim/raftwitness/join"
	"kineshim/raftwitness/member"
)

func TestRun_ExplainsEnvironment(t *testing.T) {
	token := func(role record.Role) string {
		return join.Token{Cluster: member.NewClusterID(), Role: role, Addresses: []string{"127.0.0.1:1"}}.String()
	}
	for _, c := range []struct{ name, token, want string }{
		{"no token", " ", "set KINESHIM_TOKEN to the witness's token"},
		{"truncated token", token(record.Witness)[:40], "KINESHIM_TOKEN: not a join token"},
		{"server's token", token(record.Data), "KINESHIM_TOKEN is the token for the other server"},
		{"no address", token(record.Witness), "set KINESHIM_ADVERTISE to the address"},
	} {
		t.Run(c.name, func(t *testing.T) {
			volume := t.TempDir()
			t.Setenv(configEnv, filepath.Join(volume, "raftwitness.yaml"))
			t.Setenv(witnessenroll.TokenEnv, c.token)
			t.Setenv(witnessenroll.AdvertiseEnv, "")
			var out bytes.Buffer
			code := run(t.Context(), []string{"run", "--data-dir", volume}, strings.NewReader(""), &out, &out)
			if code != 1 || !strings.Contains(out.String(), c.want) {
				t.Errorf("exit %d: %s", code, &out)
			}
			if left, err := os.ReadDir(volume); err != nil || len(left) > 0 {
				t.Errorf("the volume has %v, %v", left, err)
			}
		})
	}
}
