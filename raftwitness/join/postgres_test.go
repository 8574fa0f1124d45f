package join

import (
	"errors"
	"strings"
	"testing"

	"kineshim/internal/pki"
)

func TestClient_NegotiatesPostgres(t *testing.T) {
	for name, c := range map[string]struct {
		founderBits, offered int
		installed            map[int]int // word sizes by version
		refusal              string
	}{
		"the same":               {64, 15, map[int]int{15: 64}, ""},
		"beside a newer one":     {64, 17, map[int]int{15: 64, 17: 64}, ""},
		"only a newer one":       {64, 17, map[int]int{17: 64}, "not installed"},
		"32 bits":                {64, 15, map[int]int{15: 32}, "word size"},
		"32 bits, and newer":     {64, 17, map[int]int{17: 32}, "word size"},
		"the second has 32 bits": {64, 17, map[int]int{15: 32, 17: 64}, "word size"},
		"unknown here":           {64, 15, map[int]int{15: 0}, ""},
		"unknown at the founder": {0, 15, map[int]int{15: 32}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFounder(t)
			f.host.Build.Bits = c.founderBits

			v := f.visit(t, f.data, "b")
			v.Request.PostgresMajor, v.Request.Bits = c.offered, c.installed[c.offered]
			v.FindPostgres = func(major int) (Build, error) {
				if bits, ok := c.installed[major]; ok {
					return Build{Bits: bits}, nil
				}
				return Build{}, errors.New("not installed")
			}
			key, err := v.key()
			if err != nil {
				t.Fatal(err)
			}

			_, q, err := v.request(t.Context(), key)
			if c.refusal == "" {
				if err != nil || q.PostgresMajor != 15 {
					t.Errorf("request() = version %d, %v; want 15", q.PostgresMajor, err)
				}
				return
			}

			if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("request() = %v, want a refusal with %q", err, c.refusal)
			}
			if _, _, err := f.visit(t, f.data, "c").Check(t.Context()); err != nil {
				t.Errorf("the token after the refusal: %v", err)
			}
		})
	}
}

func TestServer_ComparesLZ4(t *testing.T) {
	with, without := new(true), new(false)
	for name, c := range map[string]struct {
		founder, joiner *bool
		remedy          string
	}{
		"both have it":           {with, with, ""},
		"neither has it":         {without, without, ""},
		"the joiner lacks it":    {with, without, "Install a build with lz4 on this machine"},
		"the founder lacks it":   {without, with, "Install a build with lz4 on the other server"},
		"unknown here":           {with, nil, ""},
		"unknown at the founder": {nil, without, ""},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFounder(t)
			f.host.Build.LZ4 = c.founder
			v := f.visit(t, f.data, "b")
			v.Request.LZ4 = c.joiner

			_, _, err := v.Check(t.Context())
			if c.remedy == "" && err != nil {
				t.Errorf("Check() = %v, want nil", err)
			}
			if c.remedy != "" && (!errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), c.remedy)) {
				t.Errorf("Check() = %v, want a refusal with %q", err, c.remedy)
			}
		})
	}
}

func TestReplacements_RefuseAnotherBuild(t *testing.T) {
	c := newReplacing(t, Terms{})
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	at := c.members[1]
	q := Request{Secret: c.token.Secret[:], Name: "b", Raft: at.Raft, Peer: at.Peer, Postgres: at.Postgres}
	if q.CSR, err = pki.Request(key); err != nil {
		t.Fatal(err)
	}

	for reason, build := range map[string]Build{"word size": {Bits: 32}, "lz4": {Bits: 64, LZ4: new(false)}} {
		q.Build = build
		_, err = c.server().answer(t.Context(), q, "192.0.2.2", c.now)
		if err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("answer() = %v, want a refusal that names %s", err, reason)
		}
	}
	if err := c.machine("192.0.2.2")(); err != nil {
		t.Errorf("the token after the refusal: %v", err)
	}
}
