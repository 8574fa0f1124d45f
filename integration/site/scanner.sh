#!/bin/sh
# An application whose state spans two volumes: it stores a document in one, and then adds it to an
# index in the other. Its third volume only has an empty directory.
set -eu
mkdir -p /inbox/new /www/cgi-bin
touch /index/index /documents/.keep

cat >/www/cgi-bin/put <<'END'
#!/bin/busybox sh
printf 'Content-Type: text/plain\r\n\r\n'
echo "$QUERY_STRING" >"/documents/$QUERY_STRING" && echo "$QUERY_STRING" >>/index/index && echo stored
END
cat >/www/cgi-bin/list <<'END'
#!/bin/busybox sh
printf 'Content-Type: text/plain\r\n\r\n'
cd /documents && xargs -r cat </index/index 2>&1 && echo end
END
chmod +x /www/cgi-bin/*

trap exit TERM
httpd -f -h /www &
wait $!
