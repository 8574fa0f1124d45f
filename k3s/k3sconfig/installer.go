package k3sconfig

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// HasUnit reports whether k3s.service exists, in which case k3s or its pods may be running.
func (k Server) HasUnit() bool { return len(k.service.unitCommand) > 0 }

// InstallerInput returns the server's arguments and variables that k3s's installer discards unless
// it is given them again.
func (k Server) InstallerInput() (args []string, variables map[string]string) {
	if i := slices.Index(k.service.unitCommand, "server"); i >= 0 {
		args = k.service.unitCommand[i+1:]
	}
	variables = map[string]string{}
	for name, v := range k.service.env {
		if filepath.Base(v.from) == unitName+".env" && installerVariable.MatchString(name) {
			variables[name] = v.value
		}
	}
	return args, variables
}

// installerVariable matches the variables that the installer copies into the unit's environment file.
// Older installers drop KINE_*, but our commands download the current one, whichever k3s they install.
var installerVariable = regexp.MustCompile(`^((K3S|CONTAINERD|KINE)_\w+|(?i:(no|https?)_proxy))$`)

// InstallerBinDir returns the directory in which k3s's installer must replace the program.
func (k Server) InstallerBinDir() (string, error) {
	command := k.service.unitCommand
	if len(command) < 2 || !filepath.IsAbs(command[0]) || filepath.Base(command[0]) != "k3s" || command[1] != "server" {
		return "", errors.New("k3s.service is missing, or wasn't written by k3s's installer. " +
			"Upgrade k3s in the way that you installed it")
	}
	return filepath.Dir(command[0]), nil
}

// CheckInstallerKeepsVariables returns an error if k3s has variables that the installer discards even if it is
// given them again. The installer rewrites the unit's main file and its .env file, and leaves drop-ins alone.
func (k Server) CheckInstallerKeepsVariables() error {
	var lost []string
	for name, v := range k.service.env {
		notCopied := filepath.Base(v.from) == unitName+".env" && !installerVariable.MatchString(name)
		if notCopied || slices.Contains(k.service.addedToUnit, v.from) {
			lost = append(lost, name+" in "+v.from)
		}
	}
	if len(lost) == 0 {
		return nil
	}

	slices.Sort(lost)
	return fmt.Errorf("k3s's installer would discard these variables: %s. First move them to /etc/default/k3s",
		strings.Join(lost, ", "))
}
