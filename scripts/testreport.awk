# Turns the output of `go test -json` back into that of `go test`. For each test, it appends a line to
# the file `results`: the outcome, the seconds, the package and the name, separated by tabs. The
# outcome is pass, fail, skip, or elsewhere for a skip that names the make target that runs the test.
# Other skips are printed. The last messages of a failed test are also appended to the file `reasons`.

# text is the value of a string field.
function text(name,    start, s) {
	start = index($0, "\"" name "\":\"")
	if (!start) return ""
	s = substr($0, start + length(name) + 4)
	match(s, /^([^"\\]|\\.)*/)
	s = substr(s, 1, RLENGTH)
	if (index(s, "\\")) {
		gsub(/\\\\/, "\001", s); gsub(/\\n/, "\n", s); gsub(/\\t/, "\t", s); gsub(/\\"/, "\"", s); gsub(/\\r/, "", s)
		gsub(/\\u003c/, "<", s); gsub(/\\u003e/, ">", s); gsub(/\\u0026/, "\\&", s); gsub(/\001/, "\\", s)
	}
	return s
}

# last_messages returns the first two lines of each of the last four messages in a test's output. The
# reason for a failure is usually among them, followed by long logs.
function last_messages(output,    lines, total, i, n, kept, starts, s) {
	total = split(output, lines, "\n")
	for (i = 1; i <= total; i++) {
		if (lines[i] ~ /^ +[A-Za-z0-9_]+\.go:[0-9]+: /) { n++; kept = 0 }
		if (n && kept++ < 2 && lines[i] ~ /^    /) starts[n] = starts[n] substr(lines[i], 1, 240) "\n"
	}
	for (i = n - 3; i <= n; i++) s = s starts[i]
	return s
}

!/^\{/ { print; next }

{
	action = text("Action"); package = text("Package"); test = text("Test"); id = package " " test
}

action == "build-output" { printf "%s", text("Output"); next }

action == "output" {
	line = text("Output")
	if (test != "") {
		if (line !~ /^=== /) said[id] = said[id] line
	} else if (line != "PASS\n" && line !~ /\[no test files\]/) {
		printf "%s", line
	}
	next
}

# A test has finished.
test != "" && action ~ /^(pass|fail|skip)$/ {
	if (action == "fail") {
		printf "%s", said[id]
		reason = last_messages(said[id])
		if (reason != "") { printf "%s:\n%s", test, reason >> reasons; close(reasons) }
	}
	if (action == "skip" && said[id] ~ /run make /) action = "elsewhere"
	if (action == "skip") printf "%s", said[id]
	delete said[id]
	seconds = match($0, /"Elapsed":[0-9.]+/) ? substr($0, RSTART + 10, RLENGTH - 10) + 0 : 0
	parent = test; sub(/\/.*/, "", parent); parent = package " " parent # whose time excludes its parallel subtests
	if (seconds > longest[parent]) longest[parent] = seconds
	if (parent == id) finished[package] = finished[package] sprintf("%s\t%.1f\t%s\t%s\n", action, longest[id], package, test)
	next
}

# A package has finished. Any remaining output of its tests was cut off by a panic or a timeout.
test == "" && action ~ /^(pass|fail|skip)$/ {
	for (id in said) if (index(id, package " ") == 1) { printf "%s", said[id]; delete said[id] }
	printf "%s", finished[package] >> results; close(results)
}

{ fflush() }
