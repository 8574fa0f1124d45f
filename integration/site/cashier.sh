#!/bin/sh
# cashier.sh JOURNAL_MODE: an application that keeps moving money between accounts in SQLite, so that
# their sum is always 0. Like a real one, it initializes an empty volume without complaint.
set -eu
cd /data
if [ ! -e bank.db ]; then
	: >"created-$(cat /proc/sys/kernel/random/uuid)"
	sqlite3 bank.db "PRAGMA journal_mode = $1;
		CREATE TABLE transfers AS SELECT 0 AS n;
		CREATE TABLE receipts (number);
		CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance, token, notes);
		CREATE INDEX tokens ON accounts (token);
		INSERT INTO accounts SELECT value, 0, random(), zeroblob(2000) FROM generate_series(0, 9999)"
fi

mkdir -p /www/cgi-bin
cat >/www/cgi-bin/index.cgi <<'END'
#!/bin/busybox sh
printf 'Content-Type: text/plain\r\n\r\n'
cd /data
echo created-* "$(sqlite3 -cmd '.timeout 1500' bank.db 'SELECT n FROM transfers')"
END
cat >/www/cgi-bin/put <<'END'
#!/bin/busybox sh
printf 'Content-Type: text/plain\r\n\r\n'
sqlite3 -cmd '.timeout 900' /data/bank.db "INSERT INTO receipts VALUES ($((QUERY_STRING)))" && echo stored
END
cat >/www/cgi-bin/list <<'END'
#!/bin/busybox sh
printf 'Content-Type: text/plain\r\n\r\n'
sqlite3 -cmd '.timeout 5000' /data/bank.db 'SELECT number FROM receipts' && echo end
END
chmod +x /www/cgi-bin/*
httpd -h /www

# The writer spends most of its time within a transaction that has overflowed its cache.
transfer() {
	accounts="SELECT value FROM generate_series($(($1 % 500)), 9999, 500)"
	echo "UPDATE accounts SET balance = balance + $2, token = random() WHERE id IN ($accounts);"
}
settings='PRAGMA cache_size = 5; PRAGMA synchronous = OFF; PRAGMA wal_autocheckpoint = 100'
trap exit TERM
n=0
while n=$((n + 7)); do
	echo 'BEGIN IMMEDIATE;'
	transfer $n 1
	sleep 0.03
	transfer $((n * 3 + 1)) -1
	echo 'UPDATE transfers SET n = n + 1; COMMIT;'
	sleep 0.01
done | sqlite3 -bail -cmd '.timeout 30000' -cmd "$settings" bank.db &
wait $!
