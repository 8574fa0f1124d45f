package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"kineshim/internal/cli/textinput"

	"go.yaml.in/yaml/v4"
)

// AlarmsSection is the only one of ClusterSections that the witness gets.
const AlarmsSection = "alarms"

// CheckClusterSection returns an error if name isn't one of ClusterSections.
func CheckClusterSection(name string) error {
	if !slices.Contains(ClusterSections, name) {
		return fmt.Errorf("%q is not a section of the cluster settings (%s): other keys belong in each machine's file",
			name, strings.Join(ClusterSections, ", "))
	}
	return nil
}

// Sections are some of ClusterSections, without defaults.
type Sections struct {
	// Names are the sections that are present, even if empty.
	Names  []string
	values Node
}

// ParseSections parses YAML that has only ClusterSections. Their values can only be validated as
// part of a configuration. Errors name source. With a Misread, the result is usable.
func ParseSections(source string, text []byte) (Sections, error) {
	var s Sections
	read := decode(source, text, &s.values)
	if _, misread := errors.AsType[Misread](read); read != nil && !misread {
		return Sections{}, read
	}
	var top map[string]any
	if err := yaml.Unmarshal(textinput.Lenient(text), &top); err != nil {
		return Sections{}, fmt.Errorf("%s: %w", source, err)
	}
	var m fieldErrors
	for _, name := range slices.Sorted(maps.Keys(top)) {
		if err := CheckClusterSection(name); err != nil {
			m = append(m, fmt.Errorf("  %w", err))
			continue
		}
		if top[name] == nil {
			m.add(name, "has no value: indent its keys, or write %s", strings.TrimSpace(s.Text(name)))
		}
		s.Names = append(s.Names, name)
		s.walk(name, func(key string, _ reflect.Value) {
			if IsMachineKey(key) {
				m.add(key, "can't be set for the cluster: put it into each machine's configuration file")
			}
		})
	}
	if len(m) > 0 {
		return Sections{}, fmt.Errorf("%s:\n%w", source, errors.Join(m...))
	}
	return s, read
}

// SectionsOf returns the sections that aren't empty in a configuration, without its machine keys.
func SectionsOf(n Node) Sections {
	s := Sections{values: n}
	s.values.VIPs = slices.Clone(n.VIPs)
	for _, name := range ClusterSections {
		s.walk(name, func(key string, v reflect.Value) {
			if IsMachineKey(key) {
				v.SetZero()
			}
		})
		if len(Changed(Node{}, WithKeys(Node{}, s.values, name))) > 0 {
			s.Names = append(s.Names, name)
		}
	}
	return s
}

// Text returns one section as YAML.
func (s *Sections) Text(name string) string {
	text, err := encode(map[string]any{name: fieldFor(reflect.ValueOf(s.values), name).Interface()})
	if err != nil {
		panic(err) // the sections consist of strings, numbers and booleans
	}
	return text
}

// ReplacePaths replaces the path of each file that a section names with the result of f.
func (s *Sections) ReplacePaths(name string, f func(key, path string) (string, error)) error {
	var m fieldErrors
	s.walk(name, func(key string, v reflect.Value) {
		if !(public | secret).of(key) {
			return
		}
		path, err := f(key, v.String())
		if err != nil {
			m.add(key, "%w", err)
		}
		v.SetString(path)
	})
	return errors.Join(m...)
}

// walk calls visit for each key in a section that has a value, parents first.
func (s *Sections) walk(name string, visit func(key string, v reflect.Value)) {
	walk(name, fieldFor(reflect.ValueOf(&s.values).Elem(), name), visit)
}

// Override returns the configuration with these sections in place of its own. What describes the
// machine is kept: its machine keys, and the interfaces and listen addresses that it names.
func (s *Sections) Override(file Node) Node {
	n := s.replaceIn(file)
	for i := range n.VIPs {
		setDuration(&n.VIPs[i].HookTimeout, DefaultHookTimeout)
	}
	removeBlanks(&n.APIServer.Listen, &n.Alarms.Mail.Server)
	n.setAPIServerDefaults()
	n.Applications.Databases = slices.Clone(n.Applications.Databases)
	n.Applications.setDefaults()
	n.Backup.setDefaults()
	return n
}

// OverrideShared is Override for the result of SharedSettings. It skips the sections that a joining
// node doesn't copy.
func (s *Sections) OverrideShared(shared string) (string, error) {
	var file Node
	var doc yaml.Node
	if err := cmp.Or(yaml.Unmarshal([]byte(shared), &file), yaml.Unmarshal([]byte(shared), &doc)); err != nil {
		return "", err
	}
	top, n := &yaml.Node{}, reflect.ValueOf(s.replaceIn(file))
	if len(doc.Content) > 0 {
		top = doc.Content[0]
	}
	names := slices.DeleteFunc(slices.Clone(s.Names), func(name string) bool { return !IsShared(name) })
	if len(names) == 0 {
		return shared, nil
	}
	for _, name := range names {
		if err := child(top, name).Encode(fieldFor(n, name).Interface()); err != nil {
			return "", err
		}
	}
	return encode(top)
}

// replaceIn is Override without defaults.
func (s *Sections) replaceIn(file Node) Node {
	n := WithKeys(file, s.values, s.Names...)
	n.Alarms.Command = file.Alarms.Command
	n.VIPs = slices.Clone(n.VIPs)
	for i := range n.VIPs {
		v := &n.VIPs[i]
		if j := slices.IndexFunc(file.VIPs, v.sameAddress); j >= 0 {
			own := file.VIPs[j]
			own.Address, own.Interface = v.Address, cmp.Or(own.Interface, v.Interface)
			*v = own
		}
	}
	if a, own := &n.APIServer, file.APIServer; a.Listen != "" {
		a.CAFile, a.CertFile, a.KeyFile = own.CAFile, own.CertFile, own.KeyFile
	}
	if a := &n.Applications; a.Enabled() && len(file.Applications.Listen) > 0 {
		a.Listen = file.Applications.Listen
	}
	return n
}

func (v VIP) sameAddress(other VIP) bool {
	p, err := v.Prefix()
	q, otherErr := other.Prefix()
	return err == nil && otherErr == nil && p.Addr() == q.Addr()
}
