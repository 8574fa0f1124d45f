package enroll

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/testkit/testenv"
)

func put(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// packageRefuses runs the packages' script with the configuration at path. argument is deb's or rpm's.
func packageRefuses(t *testing.T, path, argument string) bool {
	t.Helper()
	script, err := os.ReadFile("../deploy/packages/preinst.sh")
	if err != nil {
		t.Fatal(err)
	}
	text := strings.NewReplacer("@NAME@", "kineshim", config.DefaultNodeFile, path).Replace(string(script))

	out, err := exec.CommandContext(t.Context(), "sh", "-c", text, "preinst", argument).CombinedOutput()
	hasRemedies := strings.Contains(string(out), "accept_plain_text: true") &&
		strings.Contains(string(out), "accept_plain_text: false")
	if err != nil && !hasRemedies || err == nil && len(out) > 0 {
		t.Fatalf("preinst.sh: %v\n%s", err, out)
	}
	return err != nil
}

func TestCheckClientAccess_AgreesWithPackages(t *testing.T) {
	testenv.Slow(t, "runs a script for hundreds of files")
	testenv.Program(t, "iconv")
	dir := t.TempDir()
	path := filepath.Join(dir, "kineshim.yaml")
	member, founder, newcomer := dir+"/für uns", dir+"/founder", dir+"/new"
	put(t, member+"/identity.json", nil)
	put(t, founder+"/founding.json", nil)

	type outcome struct{ hasKey, isMember, refused bool }
	seen := map[outcome]int{}
	for seed := range uint64(800) {
		dataDir := []string{member, member, member, founder, newcomer}[seed%5]
		text := savedFile(seed, dataDir)
		cfg, err := config.ParseNode(path, text)
		if _, err := configcheck.Parsed(err); err != nil {
			continue // no release starts with it
		}
		put(t, path, text)

		refused := CheckClientAccess(path, cfg) != nil
		if got := packageRefuses(t, path, []string{"upgrade", "2"}[seed%2]); got != refused {
			t.Fatalf("seed %d: the package refuses: %t; the daemon: %t\n%q", seed, got, refused, textinput.Lenient(text))
		}
		seen[outcome{cfg.AcceptPlainText != nil, dataDir != newcomer, refused}]++
	}

	t.Logf("%+v", seen)
	for _, o := range []outcome{{hasKey: true, isMember: true}, {isMember: true}, {isMember: true, refused: true}, {}} {
		if seen[o] == 0 {
			t.Errorf("no file had the outcome %+v", o)
		}
	}
}

func TestPackages_RefuseWhatAnAliasMayHide(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "kineshim.yaml")
	put(t, dir+"/identity.json", nil)
	for _, text := range []string{
		"backup: {to: &d " + dir + "}\ndata_dir: *d\n",
		"data_dir: " + dir + "\nx: &a http://127.0.0.1:2379\nclient_listen: *a\nclient_tls: {trusted_ca_file: /ca}\n",
	} {
		put(t, path, []byte(text))
		if !packageRefuses(t, path, "upgrade") {
			t.Errorf("the package accepts %q", text)
		}
	}
}

// The amended text must mean what init has validated, and differ in no other key.
func TestParseExisting_AmendsEveryLayout(t *testing.T) {
	o, dataDir := Options{Config: "kineshim.yaml"}, t.TempDir()
	amendments := 0
	for seed := range testenv.Seeds(4000) {
		text := savedFile(seed, dataDir)
		want, amended, err := o.parseExisting(text)
		if _, err := configcheck.Parsed(err); err != nil {
			if strings.Contains(err.Error(), "layout") {
				t.Fatalf("seed %d: %v\n%q", seed, err, textinput.Lenient(text))
			}
			continue
		}
		if err == nil && want.AcceptPlainText == nil {
			t.Fatalf("seed %d: accept_plain_text stays unset\n%q", seed, textinput.Lenient(text))
		}
		if amended == nil {
			continue
		}

		amendments++
		got, err := config.ParseNode(o.Config, amended)
		if _, err := configcheck.Parsed(err); err != nil || !reflect.DeepEqual(got, want) || *got.AcceptPlainText {
			t.Fatalf("seed %d: ParseNode(%q) = %+v, %v; want %+v", seed, amended, got, err, want)
		}
	}
	if amendments == 0 {
		t.Error("no file was amended")
	}
}
