package observed

// BlockedPorts are the TCP ports that the subject's firewall blocks, and that of Other doesn't.
type BlockedPorts struct {
	Other string
	Ports []BlockedPort
}

// BlockedPort has a listener's Key in the configuration. That is empty for a port of the ingress controller.
type BlockedPort struct {
	Number uint32
	Key    string
}

// SilentWebPort is a port of the ingress controller that may be blocked, or have a dead pod behind it.
type SilentWebPort struct {
	Number uint32
	// Without either of these, it hasn't been silent for long enough.
	UnreadyNode, NodesErr string
}

// RoutesThroughMember are a member's routes that lead through the third member.
type RoutesThroughMember struct{ Routes []IndirectRoute }

// RoutesThroughTunnel are a member's routes that lead through a network device whose other end is unknown.
type RoutesThroughTunnel struct{ Routes []IndirectRoute }

// IndirectRoute leads to the member To, at Address.
type IndirectRoute struct{ To, Address, Through string }

// UnreadyAPIServers are those that a server's load balancer would need without the other machine.
type UnreadyAPIServers struct{ Servers []NamedError }

// UnheldPods are those whose tolerations Kubernetes has refused to change.
type UnheldPods struct{ Pods []NamedError }

// MissingImages has a line for each image that a server has failed to pull, with the cause.
type MissingImages struct{ Lines []string }
