package memory

import (
	"testing"
	"testing/fstest"
)

func TestTotal_IsTheLowestLimit(t *testing.T) {
	const unit, slice = "sys/fs/cgroup/kineshim.slice/kineshim.service/", "sys/fs/cgroup/kineshim.slice/"
	v2 := "0::/kineshim.slice/kineshim.service\n"
	for name, c := range map[string]struct {
		files map[string]string
		want  int64
	}{
		"no cgroups": {nil, 4 << 30},
		"no limit":   {map[string]string{"proc/self/cgroup": v2, unit + "memory.max": "max\n"}, 4 << 30},
		"the slice": {map[string]string{
			"proc/self/cgroup": v2, unit + "memory.max": "900\n", slice + "memory.max": "400\n",
		}, 400},
		"MemoryHigh": {map[string]string{"proc/self/cgroup": v2, unit + "memory.high": "300\n"}, 300},
		"container":  {map[string]string{"proc/self/cgroup": "0::/../x\n", "sys/fs/cgroup/memory.max": "500\n"}, 500},
		"version 1": {map[string]string{
			"proc/self/cgroup":                             "5:cpu:/b\n4:memory:/a\n0::/\n",
			"sys/fs/cgroup/memory/memory.limit_in_bytes":   "9223372036854771712\n",
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": "600\n",
		}, 600},
		"no meminfo": {map[string]string{"proc/meminfo": ""}, unknownTotal},
	} {
		root := fstest.MapFS{"proc/meminfo": {Data: []byte("MemTotal:        4194304 kB\nMemFree: 1 kB\n")}}
		for path, text := range c.files {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := Total(root); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}

func TestTuner_FollowsBurstsAndLiveData(t *testing.T) {
	const limit, live = 200 << 20, 50 << 20
	tuner, allocated := tuner{limit: limit}, int64(0)
	round := func(bytes, live int64) setting {
		allocated += bytes
		return tuner.next(allocated, live)
	}
	for range 2 {
		if s := round(2*busyBytes, live); s != (setting{busyPercent, limit}) {
			t.Errorf("in a burst: %+v", s)
		}
		for i := 1; i <= 2*quietRounds; i++ {
			if s := round(busyBytes/2, live); (s.percent == quietPercent) != (i >= quietRounds) {
				t.Errorf("%d rounds after a burst: %+v", i, s)
			}
		}
	}
	done := Paced()
	if s := round(2*busyBytes, live); s.percent != quietPercent {
		t.Errorf("during paced work: %+v", s)
	}
	if s := round(2*pacedBusyBytes, live); s.percent != busyPercent {
		t.Errorf("in a burst during paced work: %+v", s)
	}
	done()
	if s := round(0, 2*limit); s.limit < 2*limit*5/4 {
		t.Errorf("the limit is %d for twice as much live data", s.limit)
	}
}

func TestTuner_SmallQuietHeapGrowsByAFixedAmount(t *testing.T) {
	for live, want := range map[int64]int{0: busyPercent, 4 << 20: busyPercent, 16 << 20: 50, 1 << 30: quietPercent} {
		quiet := tuner{quiet: quietRounds}
		if got := quiet.next(0, live).percent; got != want {
			t.Errorf("percent = %d with %d live bytes; want %d", got, live, want)
		}
	}
}
