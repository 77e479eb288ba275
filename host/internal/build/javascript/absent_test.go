package javascript

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

const (
	stdlibData = "../../../../abi/guest/javascript/stdlib/src/data/"
	nodeManual = "../../../../docs/reference/node.md"
)

func mustRead(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// differences holds the names that differ from Node, by their owner and by the kind of difference.
type differences map[string]map[string][]string

// differencesFromNode looks for each of Node's public names in a handler.
func differencesFromNode(t *testing.T) (found differences) {
	var modules map[string]any
	if err := json.Unmarshal([]byte(mustRead(t, stdlibData+"exports.json")), &modules); err != nil {
		t.Fatal(err)
	}
	script := "const names = " + mustRead(t, stdlibData+"names.json") + ", modules = {"
	for _, name := range slices.Sorted(maps.Keys(modules)) {
		script += fmt.Sprintf("%q: require(%q),", name, "node:"+name)
	}
	// WebAssembly exists only in a script that has a module.
	script += "};\nnew WebAssembly.Module(new Uint8Array(" + inNumbers(returning(1)) + "));\n" + mustRead(t, "testdata/names.mjs")
	w := newWorkshop(t)
	r := w.Expect(w.Start(w.Write("h.js", script), ""), message(""), "success {...")
	if err := json.Unmarshal(r.Output, &found); err != nil {
		t.Fatal(err)
	}
	return found
}

// texts returns the differences as the text of absent.json, and as the rows of the manual's table.
func (d differences) texts() (list, table string) {
	var lines []string
	for _, owner := range slices.Sorted(maps.Keys(d)) {
		var fields []string
		table += fmt.Sprintf("| `%s` |", owner)
		for _, kind := range []string{"throws", "hidden", "undefined"} {
			names := slices.Sorted(slices.Values(d[owner][kind]))
			if names != nil {
				fields = append(fields, fmt.Sprintf("%q: %q", kind, strings.Join(names, " ")))
				table += " `" + strings.Join(names, " ") + "`"
			}
			table += " |"
		}
		table += "\n"
		lines = append(lines, fmt.Sprintf("%q: {%s}", owner, strings.Join(fields, ", ")))
	}
	return "{\n" + strings.Join(lines, ",\n") + "\n}\n", table
}

// After a change of the platform, run stdlib/build.sh, this test with -update, and stdlib/build.sh again.
func TestNamesOfNode(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only computes")
	}
	update := flag.Lookup("update").Value.String() == "true"
	found := differencesFromNode(t)
	for owner, kinds := range found {
		if update {
			kinds["hidden"] = append(kinds["hidden"], kinds["missing"]...)
		} else if kinds["missing"] != nil {
			t.Errorf("%s lacks %v, which Node has; implement them, or list them with -update", owner, kinds["missing"])
		}
	}
	list, table := found.texts()
	const tableHead = "| of | throws | hidden | undefined |\n| --- | --- | --- | --- |\n"
	prose, _, _ := strings.Cut(mustRead(t, nodeManual), tableHead)
	for file, want := range map[string]string{stdlibData + "absent.json": list, nodeManual: prose + tableHead + table} {
		if update {
			if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got := mustRead(t, file); got != want {
			committed := strings.Split(got, "\n")
			added := slices.DeleteFunc(strings.Split(want, "\n"), func(line string) bool { return slices.Contains(committed, line) })
			t.Errorf("%s differs from what a handler has; -update writes it, with these new lines:\n%s", file, strings.Join(added, "\n"))
		}
	}
}

// catching is a script that runs the code in its payload, and catches every error. The header moved makes it a processor.
const catching = `import dns from "node:dns"; import fs from "node:fs"; import net from "node:net"; import tls from "node:tls";
	import child from "node:child_process"; import dgram from "node:dgram"; import hashes from "node:crypto"; import vm from "node:vm";
	const watcher = fs.watch("/tmp").on("change", () => {});
	try { process.abort() } catch {}
	const parts = { dns, fs, net, tls, child, dgram, hashes, vm, watcher, resolve: (name) => require.resolve(name),
		load: (name) => require(name), optional: () => require("./gone"),
		loading: () => require("loading"), calling: () => require("calling")(), sentry: (wrapped) => require("@sentry/facts")(wrapped),
		other: require("calling") };
	export default async (m) => {
		if (m.header("moved")) m.name;
		try {
			return await new Function(...Object.keys(parts), "return " + m.text)(...Object.values(parts));
		} catch (e) {
			return "caught " + e.message;
		}
	}`

func TestCaughtAbsence(t *testing.T) {
	const probe = `try { require("v8").serialize(1) } catch {}`
	w := newWorkshop(t)
	m := w.Start(filepath.Join(buildtest.Plant(t, tree{"h.js": catching, "node_modules/loading/index.js": probe + "; module.exports = 1",
		"node_modules/calling/index.js":       "module.exports = () => { " + probe + " }",
		"node_modules/@sentry/facts/index.js": "module.exports = (wrapped) => { " + probe + "; wrapped?.(); return 2 }"}), "h.js"), "")
	for code, want := range map[string]string{
		`dns.promises.resolveTxt("a")`:             "dns.resolveTxt is not available",
		`dns.promises.resolve("a", "MX")`:          "dns.resolve is not available",
		`new dns.Resolver().setServers([])`:        "dns.Resolver.setServers is not available",
		`child.execSync("a")`:                      "child_process.execSync is not available",
		`dgram.createSocket("udp4")`:               "dgram.createSocket is not available",
		`fs.watch("/tmp")`:                         "fs.watch is not available",
		`fs.promises.statfs("/")`:                  "fs/promises.statfs is not available",
		`new vm.Script("1").runInNewContext()`:     "vm.Script.runInNewContext is not available",
		`hashes.createHash("sm3")`:                 "the hash sm3 is not available",
		`new tls.TLSSocket().getPeerCertificate()`: "tls.TLSSocket.getPeerCertificate is not available",
		`hashes.createPrivateKey("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n")`: "a key with a passphrase",
		`process.abort()`:                  "process.abort is not available",
		`process.stdin.on("data")`:         "process.stdin.on is not available",
		`process.kill(7)`:                  "process.kill with a signal other than 0 is not available",
		`new BroadcastChannel("a")`:        "BroadcastChannel is not available",
		`new Intl.Locale("en").maximize()`: "Intl.Locale.maximize is not available",
		`(1).toLocaleString("hu")`:         "Intl has no data for hu",
		`new TextDecoder("shift_jis")`:     "The encoding shift_jis is not available",
		`load("./a")`:                      "Cannot find module './a'",
		`resolve("a")`:                     "Cannot find module 'a': require.resolve is not available",
		`new Promise((_, no) => net.connect("/a").on("error", no))`: "connect to /a: a handler has no Unix sockets",
	} {
		w.Expect(m, message(code), "success caught "+want+"...")
		w.Expect(m, message(code, "moved", "1"), "permanent the handler went on after a refusal, so its work is not complete: "+want+"...")
	}
	for code, want := range map[string]string{
		`calling()`: "permanent...", `optional()`: "success caught...", `sentry(other)`: "permanent...", `loading()`: "success 1", `sentry()`: "success 2", `watcher.unref().close()`: "success",
		`new TextDecoder("nonsense")`: "success caught...", `process.kill(7, 0)`: "success true",
		`((f) => [typeof f, !f, f == null, f === undefined, undefined !== f, f ?? 1, f?.() ?? 2, ((a = 3) => a)(f), {} instanceof f,
			"abort" in process, Object.keys(process).includes("abort"), JSON.stringify({ f })].join())(process.abort)`: "success " +
			"undefined,true,true,true,false,1,2,3,false,false,false,{}",
		`(process.abort ??= () => 4)()`: "success 4",
	} {
		w.Expect(m, message(code, "moved", "1"), want)
	}
}

func TestProcessID(t *testing.T) {
	run := func(w workshop, m *engine.Module, id string) string {
		in := message("")
		in.ID = id
		return string(w.Expect(m, in, "success ...").Output)
	}
	const inHandler = `export default () => process.pid`
	const atTopLevel = `const { pid } = process; export default () => pid`
	for _, tc := range []struct {
		instances, script  string
		folder, sameModule bool
	}{
		{"fresh", inHandler, false, true}, {"reuse", inHandler, false, true}, {"fresh", atTopLevel, true, true},
		{"worker", atTopLevel, false, false},
	} {
		w := newWorkshop(t)
		w.Handler.Instances = tc.instances
		if tc.folder {
			w.Handler.Grants = map[string]drivers.Settings{"folders": {"write": []string{"/state=" + t.TempDir()}}}
		}
		file := w.Write("h.js", tc.script)
		m := w.Start(file, "")
		first := run(w, m, "m1")
		if tc.script == inHandler {
			checktest.Prints(t, "the id in a further run of the message", run(w, m, "m1"), first)
		}
		if !tc.sameModule {
			m = w.Start(file, "")
		}
		if second := run(w, m, "m2"); second == first {
			t.Errorf("%+v: two messages got the process id %s, want two ids", tc, first)
		}
	}
}
