package main

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
)

// agentFlags are all the flags of k3s 1.37's agent.
var agentFlags = strings.Fields(`airgap-extra-registry alsologtostderr bind-address config container-runtime-endpoint
	data-dir debug default-runtime disable-apiserver-lb disable-default-registry-endpoint docker enable-pprof
	flannel-cni-conf flannel-conf flannel-iface image-credential-provider-bin-dir image-credential-provider-config
	image-service-endpoint kube-proxy-arg kubelet-arg lb-server-port log node-external-dns node-external-ip
	node-internal-dns node-ip node-label node-name node-taint nonroot-devices pause-image prefer-bundled-bin
	private-registry protect-kernel-defaults resolv-conf rootless selinux server snapshotter token token-file v vmodule
	vpn-auth vpn-auth-file with-node-id`)

// runAgent reads the same files as a server. Unlike a server, it doesn't skip unknown flags in them.
func runAgent(ctx context.Context, args []string) error {
	c, err := loadConfig(args)
	if err != nil {
		return err
	}
	for flag := range c {
		if !slices.Contains(agentFlags, flag) {
			return fmt.Errorf("flag provided but not defined: -%s", flag)
		}
	}

	kubelet, err := net.Listen("tcp", ":10250")
	if err != nil {
		return err
	}
	defer kubelet.Close()
	if err := notifyReady(); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}
