package k3ssetup

import (
	"cmp"
	"errors"
	"fmt"

	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
)

// Refusal is the error for a configuration or installation of k3s that wouldn't be safe.
type Refusal struct{ error }

func refuse(format string, args ...any) error { return Refusal{fmt.Errorf(format, args...)} }

// ChooseSettings returns the settings with which to configure k. Once k3s has stored its keys, the
// datastore decides on the tokens. stored may be nil, and givenToken, from the operator, may be "".
func ChooseSettings(k k3sconfig.Server, stored *Settings, c *k3sdata.Cluster, givenToken string) (Settings, error) {
	s := *cmp.Or(stored, &Settings{})
	if k.Agent {
		return s, Refusal{ErrAgent}
	}
	if k.HasData && !k.UsesKineshim() {
		return s, refuse("the k3s in %s has data in another datastore, so nothing was changed. "+
			"To move it into kineshim: shimctl k3s migrate", k.ServerDir)
	}

	candidates := []string{k.Stored.Server, k.Configured.Server, s.Server}
	if givenToken != "" {
		candidates = []string{givenToken}
	}
	bootstrap, err := c.Bootstrap(candidates...)
	if errors.Is(err, k3sdata.ErrWrongToken) {
		return s, refuse("%w, so nothing was changed. Copy %s/server/token from a server on which k3s "+
			"works, and name the copy with --token-file", err, k3sconfig.DefaultDataDir)
	}
	if err != nil {
		return s, err
	}
	if bootstrap == nil {
		return s.forEmptyDatastore(k, givenToken)
	}

	tokens := bootstrap.Tokens(k3sconfig.Tokens{
		Server: cmp.Or(candidates...), Agent: cmp.Or(k.Configured.Agent, k.Stored.Agent, s.Agent),
	})
	if tokens.Server == "" {
		return s, errors.New("this machine has no token for k3s: name a copy of the server token with --token-file")
	}
	return Settings{Tokens: tokens, Rehearsal: s.Rehearsal}, nil
}

// forEmptyDatastore keeps the machine's tokens, unless it has none or the operator has given another.
func (s Settings) forEmptyDatastore(k k3sconfig.Server, givenToken string) (Settings, error) {
	if own := k.Tokens(); own.Server != "" {
		s.Tokens = own
	}

	isReplaced := givenToken != "" && givenToken != s.Server
	switch {
	case isReplaced && k.HasData:
		return s, refuse("the datastore is empty, and the k3s in %s has another token, so nothing was "+
			"changed. Restore a backup first", k.ServerDir)
	case isReplaced:
		s.Tokens = k3sconfig.Tokens{Server: givenToken}
	case s.Server == "":
		s.Tokens = NewTokens()
	}
	return s, nil
}

// PlanServerInstall returns the options that k must inherit, or why k3s must not be installed yet.
// stored may be nil, unless the cluster still awaits the restore of a backup.
func PlanServerInstall(k k3sconfig.Server, stored *Settings, c *k3sdata.Cluster, awaitsBackup bool) (
	map[string]string, error,
) {
	tokens := k.EffectiveTokens()
	bootstrap, err := c.Bootstrap(tokens.Server)
	hasOtherTokens := errors.Is(err, k3sdata.ErrWrongToken) || (bootstrap != nil && bootstrap.Tokens(tokens) != tokens)
	isEmpty := bootstrap == nil && c.UID == ""

	switch {
	case k.Agent:
		return nil, Refusal{ErrAgent}
	case awaitsBackup:
		return nil, refuse("the backup has not been restored yet. Run this again when shimctl status on %s "+
			"no longer warns of that", stored.RestoreOn)
	case k.HasData && k.Endpoint == "":
		return nil, refuse("the k3s in %s has data in another datastore. "+
			"To move it into kineshim: shimctl k3s migrate", k.ServerDir)
	case k.Endpoint == "":
		return nil, refuse("k3s isn't configured to use kineshim. First run: shimctl k3s configure")
	case hasOtherTokens:
		return nil, refuse("k3s is configured with other tokens than the cluster's. First run: shimctl k3s configure")
	case err != nil:
		return nil, err
	case c.Unreadable != nil: // after the other refusals, because its remedy may be to install k3s by hand
		return nil, UnknownVersion(c)
	case isEmpty && stored != nil && stored.MigrateFrom != "":
		return nil, refuse("the datastore is empty, so k3s would create a new cluster. "+
			"First run this on %s: shimctl k3s migrate", stored.MigrateFrom)
	}

	options, err := c.OptionsToInherit(k)
	if err != nil {
		return nil, Refusal{err}
	}
	return options, nil
}

// UnknownVersion is the refusal for a cluster whose Nodes can't be read.
func UnknownVersion(c *k3sdata.Cluster) error {
	return refuse("the cluster's k3s version and options are unknown: %w", c.Unreadable)
}
