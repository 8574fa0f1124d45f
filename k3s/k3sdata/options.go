package k3sdata

import (
	"encoding/json"
	"fmt"
	"strings"

	"kineshim/k3s/k3sconfig"
)

// argsAnnotation has k3s's arguments, including those from its configuration files, and envAnnotation
// its K3S_ variables. Neither has secrets.
const argsAnnotation, envAnnotation = "k3s.io/node-args", "k3s.io/node-env"

// flagsOf returns nil if they are unknown.
func flagsOf(node []byte) k3sconfig.Flags {
	annotations := object(node).first(objectMetadata).entries(metaAnnotations)

	var args []string
	text := annotations[argsAnnotation]
	if len(text) == 0 || json.Unmarshal([]byte(text[0]), &args) != nil {
		return nil
	}
	var variables map[string]string
	text = annotations[envAnnotation]
	if len(text) > 0 && json.Unmarshal([]byte(text[0]), &variables) != nil {
		return nil
	}

	flags := k3sconfig.ParseFlags(args)
	for name, value := range variables {
		flags.AddVariable(name, value)
	}
	return flags
}

// otherServers returns the servers whose flags are known, except for the one of k.
func (c *Cluster) otherServers(k k3sconfig.Server) (others []Node, own *Node, err error) {
	if c.Unreadable != nil {
		return nil, nil, c.Unreadable
	}

	name, err := k.NodeName()
	for i, n := range c.Nodes {
		switch {
		case !n.Server || n.Flags == nil:
		case n.Name == name:
			own = &c.Nodes[i]
		default:
			others = append(others, n)
		}
	}
	return others, own, err
}

func describeDifference(flag string, own k3sconfig.Flags, other Node) string {
	text := fmt.Sprintf("%s is %q here, and %q on %s", flag, own.Shared(flag), other.Flags.Shared(flag), other.Name)
	if k3sconfig.IsSharedVariable(flag) {
		text += " (a variable: see " + k3sconfig.VariablesFile + " and k3s.service.env)"
	}
	return text
}

// CompareOptions describes where k differs from another server in an option that must be the same. compared
// is false if there is no other server.
func (c *Cluster) CompareOptions(k k3sconfig.Server) (differences []string, compared bool, err error) {
	others, _, err := c.otherServers(k)
	own := k.Flags()
	for _, n := range others {
		for _, flag := range own.Differences(n.Flags) {
			text := describeDifference(flag, own, n)
			if own.Shared(flag) != k.OwnFlags().Shared(flag) {
				text += " (see " + k.InheritedFile() + ")"
			}
			differences = append(differences, text)
		}
	}
	return differences, len(others) > 0, err
}

// OptionsToInherit returns the cluster's options that k doesn't set itself; nil if no server's are
// known. It fails if k sets others. A new machine may inherit them from its predecessor.
func (c *Cluster) OptionsToInherit(k k3sconfig.Server) (map[string]string, error) {
	models, predecessor, err := c.otherServers(k)
	if predecessor != nil && !k.HasData {
		models = append(models, *predecessor)
	}
	if len(models) == 0 || err != nil {
		return nil, err
	}
	model := models[0]
	own := k.OwnFlags()
	options := map[string]string{}
	if path := storagePathToInherit(k, model.Flags); path != "" {
		options[storageFlag] = path
	}

	var conflicts []string
	for _, flag := range own.Differences(model.Flags) {
		value := model.Flags.Shared(flag)
		merged := k3sconfig.Flags{flag: append(own[flag], value)}
		if own[flag] == nil || flag == "disable" && merged.Shared(flag) == value {
			options[flag] = value
		} else {
			conflicts = append(conflicts, describeDifference(flag, own, model))
		}
	}
	if conflicts != nil {
		return nil, fmt.Errorf("k3s must have the same options on both servers, but %s. Correct %s or k3s.service, "+
			"and restart a k3s whose options you have changed", strings.Join(conflicts, "; "), k3sconfig.DefaultFile)
	}
	return options, nil
}
