package statuscmd

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/proto"
	"kineshim/status/usage"
)

type fixedUsage struct {
	proto.UnimplementedUsageControlServer
}

func (fixedUsage) Scan(_ *proto.UsageRequest, out grpc.ServerStreamingServer[proto.UsageRows]) error {
	return out.Send(&proto.UsageRows{DiskBytes: 1 << 20, Compacted: true, Rows: []*proto.UsageRow{
		{Id: 4, Key: []byte("/registry/events/web/a"), Bytes: 100, Recent: true},
		{Id: 3, Key: []byte("/registry/events/web/b"), Bytes: 100},
		{Id: 2, Key: []byte("/registry/secrets/shop/a"), Bytes: 900},
		{Id: 1, Key: []byte("/a\n\t\x1b[2Jb/c"), Bytes: 1},
	}})
}

func TestUsage_SortsLimitsAndEscapes(t *testing.T) {
	socket := clitest.Serve(t, &clitest.FakeNode{OnStatus: clitest.Always(clitest.Paired())},
		func(s *grpc.Server) { proto.RegisterUsageControlServer(s, fixedUsage{}) })
	run := func(flags string) clitest.Result {
		return shimctl.Invoke(t, []string{socket}, "", strings.Fields("status usage "+flags)...)
	}

	run("").Expect(t, exitcode.OK, "1.0 MiB", "It has 4 keys", "WRITES\nsecrets ", "WRITES\nshop ", "period is unknown")
	run("--sort keys --top 1").Expect(t, exitcode.OK, "WRITES\nevents ", "and 2 more")
	run("-n shop").Expect(t, exitcode.OK, "The namespace shop has 1 keys")
	run("-o json --top 1").Expect(t, exitcode.OK, `"name": "events"`, `"bytes": 200`, `"recentSince": null`)
	run("--sort name").Expect(t, exitcode.Usage, "stderr: size, keys or writes")
	run("--top 0").Expect(t, exitcode.Usage, "stderr: positive")
	if out := run("").Stdout; strings.Contains(out, "\x1b") || strings.Contains(out, "/a\n") {
		t.Errorf("a key's control characters are printed: %q", out)
	}
}

func TestUsage_IsNotSuggestedForAnInterval(t *testing.T) {
	shimctl.Invoke(t, nil, "", "status", "--watch", "2s").Expect(t, exitcode.Usage, "stderr: --watch=2s")
}

func TestRecentWrites_NamesOnlyAKnownPeriod(t *testing.T) {
	now := time.Now()
	for want, r := range map[string]usage.Report{
		"at least the last 7":        {Compacted: true, RecentSince: new(now.Add(-7 * time.Minute))},
		"period is unknown":          {Compacted: true, RecentSince: new(now.Add(time.Hour))},
		"nothing was ever compacted": {},
	} {
		if got := recentWrites(r, now); !strings.Contains(got, want) {
			t.Errorf("recentWrites(%+v) = %q; want %q", r, got, want)
		}
	}
}
