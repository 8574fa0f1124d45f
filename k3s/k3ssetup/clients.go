package k3ssetup

import (
	"errors"
	"net"

	"go.yaml.in/yaml/v4"

	"kineshim/internal/config"
	"kineshim/internal/yamltext"
	"kineshim/k3s/k3sconfig"
)

// APIURL returns the address at which kubectl and agents reach the Kubernetes API: the balancer on
// the virtual address, if both exist. highlyAvailable is false if it is this server's own address.
func APIURL(cfg config.Node, k k3sconfig.Server) (url string, highlyAvailable bool) {
	host, _, _ := net.SplitHostPort(cfg.Self().Peer) // it has been validated
	port := k.APIPort()
	vips := virtualAddresses(cfg)
	if len(vips) > 0 {
		host = vips[0].String()
	}
	if _, balancer, err := net.SplitHostPort(cfg.APIServer.Listen); err == nil {
		port = balancer
	}
	return "https://" + net.JoinHostPort(host, port), len(vips) > 0
}

// Kubeconfig returns k3s's kubeconfig with url as the server of its cluster.
func Kubeconfig(original []byte, url string) ([]byte, error) {
	var document yaml.Node
	if yaml.Unmarshal(original, &document) != nil || len(document.Content) == 0 { // the error could quote a key
		return nil, errors.New("it is not valid YAML")
	}
	clusters := child(document.Content[0], "clusters")
	if len(clusters.Content) == 0 {
		return nil, errors.New("it has no cluster")
	}
	server := child(child(clusters.Content[0], "cluster"), "server")
	if server.Kind != yaml.ScalarNode {
		return nil, errors.New("its cluster has no server")
	}
	server.SetString(url)
	return yamltext.Encode(&document)
}

// child returns the value of a key, or an empty node.
func child(mapping *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	return &yaml.Node{}
}
