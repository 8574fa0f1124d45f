#!/bin/bash
# The command gitea in the lab's stand-in for Gitea's rootless image. Without arguments it is the
# entry point, which turns each variable GITEA__section__KEY into a setting of app.ini.
set -eu

if (($# == 0)); then
	mkdir -p "$HOME" "${GITEA_APP_INI%/*}"
	[[ -f $GITEA_APP_INI ]] || printf '[server]\nAPP_DATA_PATH = %s\n' "$GITEA_WORK_DIR" >"$GITEA_APP_INI"
	for variable in "${!GITEA__@}"; do
		setting=${variable#GITEA__}
		printf '[%s]\n%s = %s\n' "${setting%%__*}" "${setting#*__}" "${!variable}"
	done >>"$GITEA_APP_INI"
	set -- web
fi
exec /app/gitea/gitea --config "$GITEA_APP_INI" "$@"
