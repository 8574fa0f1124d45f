package bugreport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"kineshim/internal/fsutil"
	"kineshim/internal/process/optional"
	"kineshim/internal/process/procgroup"
	"kineshim/internal/version"
	"kineshim/postgres/postmaster"
	"kineshim/proto"
)

const (
	// programTimeout is enough for doctor on a slow disk.
	programTimeout  = 2 * time.Minute
	profilesTimeout = 10 * time.Second
	journalLines    = "10000"
	logBytes        = 2 << 20
)

// source returns what it could read, even with an error.
type source func(context.Context) (string, error)

// collect returns the archive's files. errors.txt says why any are missing or incomplete.
func (m *Machine) collect(ctx context.Context, progress io.Writer) map[string][]byte {
	files := map[string][]byte{}
	var problems strings.Builder
	done := func(name string, err error) {
		result := "ok"
		if err != nil {
			result = "incomplete: see errors.txt"
			fmt.Fprintf(&problems, "%s: %v\n", name, err)
		}
		fmt.Fprintf(progress, "%-16s%s\n", name, result)
	}
	done("profiles", m.addProfiles(ctx, files))
	for _, part := range []struct {
		name string
		read source
	}{
		{"versions.txt", m.versions},
		{"settings.txt", func(context.Context) (string, error) { return m.settings, m.problems }},
		{"status.json", m.shimctl("status")},
		{"history.json", m.shimctl("history")},
		{"doctor.json", m.shimctl("doctor", "--config", m.configPath)},
		{"kineshim.log", journal},
		{"crashes.txt", m.crashes},
		{postmaster.LogFile, m.postgresLog},
	} {
		text, err := part.read(ctx)
		if ctx.Err() != nil {
			break
		}
		if text != "" {
			files[part.name] = []byte(m.redactor.file(text))
		}
		done(part.name, err)
	}
	files["errors.txt"] = []byte(m.redactor.file(problems.String()))
	return files
}

// addProfiles doesn't ask for the status first, as other commands do, because that may be what hangs.
func (m *Machine) addProfiles(ctx context.Context, files map[string][]byte) error {
	conn, err := grpc.NewClient("unix:"+m.config.ControlSocket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, profilesTimeout)
	defer cancel()
	profiles, err := proto.NewProfilesControlClient(conn).Get(ctx, &proto.ProfilesRequest{})
	if err != nil {
		return err
	}
	files["goroutines.txt"] = profiles.GetGoroutines()
	files["heap.pprof"] = profiles.GetHeap()
	return nil
}

func (m *Machine) versions(ctx context.Context) (string, error) {
	text := fmt.Sprintf("shimctl %s, %s, %s\n", version.Version, runtime.Version(), runtime.GOARCH)
	for _, args := range [][]string{
		{"kineshim", "--version"},
		{"k3s", "--version"},
		{"restic", "version"},
		{"systemctl", "--version"},
		{"uname", "-a"},
		{"grep", "PRETTY_NAME", "/etc/os-release"},
	} {
		output, err := run(ctx, args...)
		if err != nil { // most of them are optional
			output = err.Error()
		}
		first, _, _ := strings.Cut(output, "\n")
		text += strings.Join(args, " ") + ": " + first + "\n"
	}
	return text, nil
}

// shimctl runs a command in a process of its own, which can be killed if it hangs.
func (m *Machine) shimctl(args ...string) source {
	return func(ctx context.Context) (string, error) {
		self := []string{"/proc/self/exe", "--socket", m.config.ControlSocket}
		output, err := run(ctx, slices.Concat(self, args, []string{"-o", "json"})...)
		if json.Valid([]byte(output)) { // the exit code only repeats what that says
			return output, nil
		}
		return output, err
	}
}

// journal leaves out k3s's log, which quotes Kubernetes objects.
func journal(ctx context.Context) (string, error) {
	return run(ctx, "journalctl", "--unit=kineshim*", "--lines="+journalLines, "--output=short-iso-precise", "--quiet")
}

func (m *Machine) crashes(context.Context) (string, error) {
	return fsutil.Within(fsutil.ExternalTimeout, "read the crash traces in", m.config.DataDir, optional.Traces)
}

func (m *Machine) postgresLog(context.Context) (string, error) {
	log, err := fsutil.Within(fsutil.ExternalTimeout, "read", filepath.Join(m.config.DataDir, postmaster.LogFile), tail)
	return postmaster.ShareableLog(log), err
}

func tail(path string) (string, error) {
	f, err := fsutil.OpenFile(path, os.O_RDONLY, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return "", err
	}
	text, err := io.ReadAll(io.NewSectionReader(f, max(0, size-logBytes), logBytes))
	return string(text), err
}

func run(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, programTimeout)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	if err := procgroup.Run(cmd); err != nil {
		return stdout.String(), errors.Join(err, ctx.Err(), errors.New(strings.TrimSpace(stderr.String())))
	}
	return stdout.String(), nil
}
