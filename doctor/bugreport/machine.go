package bugreport

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kineshim/enroll/passwords"
	"kineshim/internal/cli/textinput"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/k3s/k3ssetup"
)

// Machine is what a server's files say, as far as they can be read.
type Machine struct {
	// ReportName is the directory in the archive, which has the time in its name.
	ReportName string

	configPath string
	config     config.Node
	// settings lists the file's keys with the cluster settings applied, without confidential values.
	settings string
	problems error
	redactor *redactor
}

// ReadMachine tolerates invalid and damaged files, because they are a reason for a report.
func ReadMachine(configPath, defaultSocket string) (*Machine, error) {
	text, err := config.Read(configPath)
	if err != nil {
		return nil, err
	}
	file, fileErr := config.ParseNode(configPath, text)
	file.DataDir = cmp.Or(file.DataDir, config.DefaultNodeDir)
	file.ControlSocket = cmp.Or(file.ControlSocket, defaultSocket)
	stored, storedErr := settings.Read(file.DataDir)
	if errors.Is(storedErr, fs.ErrPermission) { // secrets that can't be read can't be removed
		return nil, storedErr
	}
	current, _ := stored.Override(file) // doctor reports sections that don't fit
	m := &Machine{
		ReportName: "kineshim-report-" + time.Now().UTC().Format("20060102-150405"),
		configPath: configPath, config: current, problems: errors.Join(fileErr, storedErr),
	}
	for _, v := range current.Values() {
		if v.Confidential {
			v.Text = omitted
		}
		m.settings += fmt.Sprintf("%s: %s\n", v.Key, v.Text)
	}
	secrets := slices.Concat(configuredSecrets(file), configuredSecrets(current), storedSecrets(file.DataDir))
	m.redactor = newRedactor(secrets, m.settings)
	return m, nil
}

// configuredSecrets skips the files that root can't read: neither can the service.
func configuredSecrets(n config.Node) (secrets []string) {
	for _, v := range n.Values() {
		if v.Confidential {
			secrets = append(secrets, v.Text)
		}
	}
	for _, f := range n.Files() {
		if f.IsSecret() {
			secrets = append(secrets, readSecret(f.Path))
		}
	}
	return secrets
}

// storedSecrets returns those in the data directory, whether or not the configuration is valid.
func storedSecrets(dataDir string) (secrets []string) {
	copies, _ := fs.Glob(os.DirFS(dataDir), "settings/*.secret") // the pattern is valid
	for _, name := range append(copies, passwords.File, k3ssetup.SettingsFile) {
		secrets = append(secrets, readSecret(filepath.Join(dataDir, name)))
	}
	return secrets
}

func readSecret(path string) string {
	content, err := config.Read(path)
	if err != nil {
		return ""
	}
	if text, err := textinput.Text(content); err == nil {
		return string(text)
	}
	return string(content)
}
