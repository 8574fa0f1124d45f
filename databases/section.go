package databases

import (
	"context"
	"errors"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/fsutil"
)

const (
	sectionName = "applications"
	// newPasswordFile stands for section.newPassword. No such file is read or written.
	newPasswordFile = "/(new password)"
)

// section is the section applications while it is being edited.
type section struct {
	config.Applications
	newPassword string
	// automatic is settings.Change.Automatic.
	automatic bool
}

// edit changes the newest version of the section, and returns notes for the operator, and the
// outcome per member. Both are empty if nothing has changed.
func (p *Primary) edit(ctx context.Context, change func(*section) error) (notes, members []string, _ error) {
	compute := func(stored settings.Snapshot) (c settings.Change, err error) {
		s, err := p.read(stored)
		if err != nil {
			return c, err
		}
		before := s.text()
		if !stored.Has(sectionName) && (s.Port != 0 || len(s.Listen) > 0) {
			notes = append(notes, "The section applications is now a cluster setting, with copies of its passwords and "+
				"certificate. Changes to the original files have no effect: use shimctl config edit.")
		}
		if err := change(&s); err != nil || s.text() == before {
			return c, err
		}
		return s.request()
	}
	changed, members, err := p.Settings.Change(ctx, settings.Change{Compute: compute})
	if err != nil {
		return nil, nil, oneLine(err)
	}
	if len(changed) == 0 {
		return nil, nil, nil
	}
	return notes, members, nil
}

// oneLine is for errors with several lines, which shimctl would escape.
func oneLine(err error) error { return errors.New(strings.Join(strings.Fields(err.Error()), " ")) }

// read returns the cluster's section, or else the one in this node's file.
func (p *Primary) read(stored settings.Snapshot) (section, error) {
	if !stored.Has(sectionName) {
		s := section{Applications: p.File().Applications}
		s.Databases = slices.Clone(s.Databases)
		return s, nil
	}
	var doc struct{ Applications *config.Applications }
	if err := yaml.Unmarshal([]byte(stored.Text()), &doc); err != nil {
		return section{}, err
	}
	if doc.Applications == nil {
		return section{}, errors.New("the primary can't read the cluster settings for applications: see shimctl status")
	}
	return section{Applications: *doc.Applications}, nil
}

func (s section) sections() *config.Sections {
	return new(config.SectionsOf(config.Node{Applications: s.Applications}))
}

func (s section) text() string { return s.sections().Text(sectionName) }

// request returns the section with the content of its files.
func (s section) request() (settings.Change, error) {
	files := map[string][]byte{newPasswordFile: []byte(s.newPassword + "\n")}
	err := s.sections().ReplacePaths(sectionName, func(_, path string) (_ string, err error) {
		if path != newPasswordFile {
			files[path], err = fsutil.ReadExternal(path)
		}
		return path, err
	})
	return settings.Change{YAML: []byte(s.text()), Files: files, Automatic: s.automatic}, err
}
