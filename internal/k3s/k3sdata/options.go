package k3sdata

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"kineshim/internal/k3s/k3sconfig"
)

// argsAnnotation has k3s's arguments, including those from its configuration files, without secrets.
const argsAnnotation = "k3s.io/node-args"

func flagsOf(node []byte) k3sconfig.Flags {
	var args []string
	text := object(node).first(objectMetadata).entries(metaAnnotations)[argsAnnotation]
	if len(text) == 0 || json.Unmarshal([]byte(text[0]), &args) != nil {
		return nil
	}
	return k3sconfig.ParseFlags(args)
}

// otherServers returns the servers whose flags are known, except for the one of k.
func (c *Cluster) otherServers(k k3sconfig.Server) (others []Node, own *Node, err error) {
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
	return fmt.Sprintf("%s is %q here, and %q on %s", flag, own.Shared(flag), other.Flags.Shared(flag), other.Name)
}

// CompareOptions describes where k differs from another server in an option that must be the same. compared
// is false if there is no other server.
func (c *Cluster) CompareOptions(k k3sconfig.Server) (differences []string, compared bool, err error) {
	others, _, err := c.otherServers(k)
	own := k.Flags()
	for _, n := range others {
		for _, flag := range own.Differences(n.Flags) {
			differences = append(differences, describeDifference(flag, own, n))
		}
	}
	return differences, len(others) > 0, err
}

// InstallFlags returns the arguments for k3s's installer, which replaces the command line, that give k the
// cluster's options. It fails if k's files have others. A new machine may inherit them from its predecessor.
func (c *Cluster) InstallFlags(k k3sconfig.Server) (args []string, err error) {
	models, predecessor, err := c.otherServers(k)
	if predecessor != nil && !k.HasData {
		models = append(models, *predecessor)
	}
	if len(models) == 0 || err != nil {
		return nil, err
	}
	model, with := models[0], k3sconfig.Flags{}
	for flag, values := range k.FileFlags {
		with[flag] = slices.Clip(values)
	}
	for _, flag := range k.FileFlags.Differences(model.Flags) {
		if value := model.Flags.Shared(flag); k.FileFlags[flag] == nil || flag == "disable" {
			args, with[flag] = append(args, "--"+flag+"="+value), append(with[flag], value)
		}
	}
	var conflicts []string
	for _, flag := range with.Differences(model.Flags) {
		conflicts = append(conflicts, describeDifference(flag, k.FileFlags, model))
	}
	if conflicts != nil {
		return nil, fmt.Errorf("k3s must have the same options on both servers, but %s. Correct %s, and restart a k3s "+
			"whose options you have changed", strings.Join(conflicts, "; "), k3sconfig.DefaultFile)
	}
	return args, nil
}
