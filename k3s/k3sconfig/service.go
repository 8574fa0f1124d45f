package k3sconfig

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

const unitName = "k3s.service"

// unitDirs are where systemd looks for a unit, by descending priority.
var unitDirs = []string{
	"/etc/systemd/system", "/run/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system",
	"/lib/systemd/system",
}

// installerEnvFiles are those that k3s's installer names in the unit, and its file for OpenRC.
var installerEnvFiles = []string{
	"/etc/default/k3s", "/etc/sysconfig/k3s", "/etc/systemd/system/k3s.service.env", "/etc/rancher/k3s/k3s.env",
}

type variable struct{ value, from string }

type environment map[string]variable

// set applies an assignment, NAME=value.
func (e environment) set(assignment, from string) {
	if name, value, ok := strings.Cut(assignment, "="); ok {
		e[strings.TrimSpace(name)] = variable{value, from}
	}
}

// read applies an environment file.
func (e environment) read(path string) error {
	text, err := readFile(path)
	for _, line := range lines(text) {
		name, value, ok := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		if !ok {
			continue
		}
		// Quotes are only special at the start of a value.
		if value = strings.TrimSpace(value); strings.IndexAny(value, `"'`) != 0 {
			value = strings.NewReplacer(`\\`, `\`, `\`, "").Replace(value)
		} else {
			value = strings.Join(words(value), " ")
		}
		e.set(name+"="+value, path)
	}
	return err
}

// service is how k3s is started.
type service struct {
	command     []string
	commandFrom string
	env         environment
	// unexpanded is command as it is written.
	unexpanded string
	// unitFiles and envFiles are where those come from.
	unitFiles, envFiles []string
	// unitCommand is the command in the unit's main file, with its variables unexpanded.
	unitCommand []string
	// addedToUnit are the sources of variables that a user has added to the unit's main file: that file itself,
	// and environment files other than the installer's.
	addedToUnit []string
}

// readService reads the unit from its files, which also works on a disk that is only mounted.
func readService(root string) (service, error) {
	s := service{env: environment{}}
	files, err := unitFiles(root)
	if err != nil {
		return s, err
	}
	var envFiles []string
	if len(files) == 0 {
		envFiles = installerEnvFiles
		if root == "/" { // k3s may be started by hand, from the same shell
			for _, assignment := range os.Environ() {
				s.env.set(assignment, "the environment")
			}
		}
	}
	command := ""
	for _, path := range files {
		text, err := readFile(path)
		if err != nil {
			return s, err
		}
		for _, line := range lines(strings.NewReplacer("%%", "%", "%N", "k3s", "%n", unitName).Replace(text)) {
			key, value, _ := strings.Cut(line, "=")
			switch key, value = strings.TrimSpace(key), strings.TrimSpace(value); {
			case key == "ExecStart":
				command, s.commandFrom = value, path
				if path == files[0] {
					s.unitCommand = words(value)
				}
			case key == "EnvironmentFile" && value == "":
				envFiles = nil
			case key == "EnvironmentFile":
				file := strings.TrimPrefix(value, "-")
				envFiles = append(envFiles, file)
				if path == files[0] && !slices.Contains(installerEnvFiles, file) {
					s.addedToUnit = append(s.addedToUnit, filepath.Join(root, file))
				}
			case key == "Environment" && value == "":
				clear(s.env)
			case key == "Environment":
				if path == files[0] {
					s.addedToUnit = append(s.addedToUnit, path)
				}
				for _, assignment := range words(value) {
					s.env.set(assignment, path)
				}
			}
		}
	}
	s.unitFiles = files
	for _, path := range envFiles {
		s.envFiles = append(s.envFiles, filepath.Join(root, path))
		if err := s.env.read(filepath.Join(root, path)); err != nil {
			return s, err
		}
	}
	s.command, s.unexpanded = s.env.expand(words(command)), command
	return s, nil
}

// expand substitutes variables as systemd does: $NAME as a word of its own, and ${NAME} anywhere.
func (e environment) expand(command []string) (expanded []string) {
	pairs := []string{"$$", "$"}
	for name, v := range e {
		pairs = append(pairs, "${"+name+"}", v.value)
	}
	within := strings.NewReplacer(pairs...)
	for _, word := range command {
		if name, ok := strings.CutPrefix(word, "$"); ok && !strings.ContainsAny(name, "{$") {
			expanded = append(expanded, words(e[name].value)...)
		} else {
			expanded = append(expanded, within.Replace(word))
		}
	}
	return expanded
}

// unitFiles returns the unit's file and then its drop-ins; nothing if there is no unit.
func unitFiles(root string) ([]string, error) {
	unit, dropIns := "", map[string]string{}
	for _, dir := range slices.Backward(unitDirs) {
		path := filepath.Join(root, dir, unitName)
		if _, err := os.Stat(path); err == nil {
			unit = path
		}
		entries, err := os.ReadDir(path + ".d")
		if errors.Is(err, fs.ErrPermission) {
			return nil, err
		}
		for _, e := range entries {
			if filepath.Ext(e.Name()) == ".conf" {
				dropIns[e.Name()] = filepath.Join(path+".d", e.Name())
			}
		}
	}
	if unit == "" {
		return nil, nil
	}
	files := []string{unit}
	for _, name := range slices.Sorted(maps.Keys(dropIns)) {
		files = append(files, dropIns[name])
	}
	return files, nil
}

var shortFlags = map[string]string{"d": "data-dir", "c": "config", "t": "token", "i": "node-ip", "s": "server"}

// flag returns the last value of a flag on the command line.
func (s service) flag(name string) (value string, found bool) {
	for i, word := range s.command {
		flag, v, attached := strings.Cut(strings.TrimLeft(word, "-"), "=")
		switch {
		case !strings.HasPrefix(word, "-") || flag != name && shortFlags[flag] != name:
		case attached:
			value, found = v, true
		case i+1 < len(s.command):
			value, found = s.command[i+1], true
		}
	}
	return value, found
}

// lines drops comments, and joins lines that end with a backslash.
func lines(text string) (all []string) {
	continued := ""
	for line := range strings.Lines(text + "\n\n") {
		if line = strings.TrimSpace(line); strings.IndexAny(line, "#;") == 0 {
			continue
		}
		if start, ok := strings.CutSuffix(line, `\`); ok {
			continued += start + " "
			continue
		}
		all, continued = append(all, continued+line), ""
	}
	return all
}

// words splits at spaces outside of quotes, and removes quotes and escapes.
func words(text string) (all []string) {
	var word []byte
	var quote byte
	started := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\' && i+1 < len(text) &&
			(quote == 0 || quote == '"' && strings.IndexByte("\"\\$`", text[i+1]) >= 0):
			i++
			word = append(word, text[i])
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && (c == ' ' || c == '\t'):
			if started {
				all = append(all, string(word))
			}
			word, started = nil, false
			continue
		default:
			word = append(word, c)
		}
		started = true
	}
	if started {
		all = append(all, string(word))
	}
	return all
}
