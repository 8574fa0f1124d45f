#!/bin/sh
# The lab serves this at https://get.k3s.io. It takes the arguments and variables of k3s's installer,
# and installs /lab/bin/k3s with a unit like k3s's own, or with the real installer if the lab has it.
set -eu

# shellcheck disable=SC2086 # the variable has several words
set -- ${INSTALL_K3S_EXEC:-} "$@"
unit=k3s${K3S_URL:+-agent}.service
case ${1:--}:$unit in
-*:k3s.service) set -- server "$@" ;;
-*) set -- agent "$@" ;;
server:k3s.service | agent:k3s-agent.service) ;;
*)
	echo "the lab installs no server that joins through K3S_URL" >&2
	exit 1
	;;
esac

mkdir -p /etc/rancher/k3s/config.yaml.d /var/lib/rancher/k3s/agent/images
ln -sf /lab/bin/k3s /usr/local/bin/k3s
ln -sf k3s /usr/local/bin/kubectl
stable=$(/lab/files/kubernetes/kubelet --version | cut -d' ' -f2)+k3s1
echo "${INSTALL_K3S_VERSION:-$stable}" >/usr/local/lib/k3s.version
# The lab has no registry.
cp /lab/share/*.tar /var/lib/rancher/k3s/agent/images/
cat >/etc/rancher/k3s/config.yaml.d/00-lab.yaml <<END
pause-image: lab.invalid/busybox:1
snapshotter: native
END
if [ "$1" = server ]; then # an agent would exit
	echo 'disable: [coredns, gateway-api-crd, local-storage, metrics-server, servicelb, traefik]' \
		>>/etc/rancher/k3s/config.yaml.d/00-lab.yaml
fi

if [ -e /lab/bin/k3s-install.sh ]; then
	# An air-gapped installation. The arguments already include INSTALL_K3S_EXEC.
	mkdir -p "/etc/systemd/system/$unit.d"
	printf '[Service]\nNice=0\n' >"/etc/systemd/system/$unit.d/lab.conf"
	exec env -u INSTALL_K3S_EXEC INSTALL_K3S_SKIP_DOWNLOAD=true /lab/bin/k3s-install.sh "$@"
fi

# k3s's installer disables the unit before it rewrites it, so skipping the last steps leaves it disabled.
systemctl disable "$unit" 2>/dev/null || true
(umask 077 && { env | grep -E '^(K3S|CONTAINERD|KINE)_' || true; } >"/etc/systemd/system/$unit.env")
cat >"/etc/systemd/system/$unit" <<END
[Unit]
Description=Lightweight Kubernetes
Wants=network-online.target
After=network-online.target

[Service]
Type=notify
EnvironmentFile=-/etc/systemd/system/$unit.env
ExecStart=/usr/local/bin/k3s $*
KillMode=process
Delegate=yes
TasksMax=infinity
TimeoutStartSec=0
Restart=always
RestartSec=5s
# The lab's hosts boot with a higher priority.
Nice=0

[Install]
WantedBy=multi-user.target
END

cat >/usr/local/bin/k3s-uninstall.sh <<'END'
#!/bin/sh
systemctl disable --now k3s.service
systemctl kill --signal=KILL k3s.service
echo 1 >/sys/fs/cgroup/kubepods/cgroup.kill
findmnt -rno TARGET | grep -E '^/(run/k3s|run/netns/cni-|var/lib/kubelet|var/lib/rancher)' | sort -r | xargs -r umount
ip link delete cni0
rm -rf /etc/rancher/k3s /run/k3s /var/lib/kubelet /var/lib/rancher/k3s /etc/systemd/system/k3s.service* \
	/usr/local/bin/k3s /usr/local/bin/kubectl /usr/local/bin/k3s-uninstall.sh
systemctl daemon-reload
END
chmod +x /usr/local/bin/k3s-uninstall.sh

[ "${INSTALL_K3S_SKIP_ENABLE:-}" != true ] || exit 0
systemctl enable "$unit"
systemctl daemon-reload
[ "${INSTALL_K3S_SKIP_START:-}" != true ] || exit 0

# Like k3s's installer, drop the rules of kube-proxy and flannel. Services fail until k3s is back.
iptables-save | sed '/KUBE-/d; /flannel/Id' | iptables-restore --wait
systemctl restart "$unit"
