package analysis_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/build/buildtest"
	"github.com/guesthand/guesthand/host/internal/build/javascript"
	"github.com/guesthand/guesthand/host/internal/build/javascript/analysis"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func bundle(t *testing.T, files buildtest.Tree) guest.Script {
	t.Helper()
	b, err := javascript.Join(t.Context(), filepath.Join(buildtest.Plant(t, files), "h.ts"), javascript.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return b.Script
}

func TestAnalyze(t *testing.T) {
	const imports = `import { FlowProducer, Queue, QueueEvents, Worker } from "bullmq";` + "\n"
	for name, files := range map[string]buildtest.Tree{
		"jobs": {"h.ts": imports + `import "./two";
			const names = { orders: "New Orders!", ship: "ship" }, alias = names.orders;
			const mails = new Queue("{Mails}", { defaultJobOptions: { attempts: 7 } }), long = new Queue("` + strings.Repeat("long", 13) + `");
			new Worker(alias, async (job) => {
				if (job.name === names.ship) return mails.add("a", {}, { attempts: 3, jobId: "a" });
				switch (job.name) {
					case "bill": return long.add("b");
					case globalThis.other: return 2;
				}
			});`,
			"two.ts": imports + `const queue = new Queue("reports");
			new Worker(queue.name, (job) => job.name === "hidden");
			new Worker(globalThis.computed, () => 1);
			new Worker({ connection: 1 });`},
		"obstacles": {"h.ts": imports + `import { execSync } from "node:child_process";
			import { join } from "node:path";
			const queue = new Queue("q");
			queue.upsertJobScheduler("a");
			queue.add("a", {}, { repeat: { every: 1 }, lifo: true });
			queue.add("a", {}, { repeat: { every: 2 } });
			queue.add("a", {}, { deduplication: { id: "a", extend: true } });
			new FlowProducer();
			new QueueEvents("q");
			queue.drain();
			new Worker("q", "./processor.js", { limiter: { max: 1 } });
			globalThis.server.listen(80);
			execSync(join(__dirname, "tool"));
			import(globalThis.name);`},
		"absent": {"h.ts": imports + `import dns, { promises } from "node:dns"; import * as v8 from "v8"; import "./old.cjs";
			import { resolveTxt } from "node:dns/promises"; import { isMainThread } from "worker_threads"; import { promisify } from "util";
			resolveTxt("a"), dns.lookup("a"), isMainThread.toString();
			dns.resolveMx("a"), promises.reverse("a"), promisify(dns.resolveNs);
			v8.serialize(1), process.abort(), process.stdin.on("data"), new BroadcastChannel("a");
			process.getuid?.(), globalThis.other().process.binding();`,
			"old.cjs": `const os = require("os"), { exec, fork: start } = require("child_process");
			os.getPriority(), os.hostname(), exec("a"), start("a"), require("fs").statfsSync("/");`},
		"ordinary methods": {"h.ts": imports + `class Buffered { drain() {} listen(port) {} async import(file, how = String(1)) {} }
			class Service {
				queue = new Buffered();
				run(file, otherQueue) { this.queue.drain(), this.queue.import(file), this.queue.listen(file), otherQueue.drain(); }
			}
			new Worker("q", (job) => new Service().run(job));`},
		"grants": {"h.ts": imports + `import "pg"; import "ioredis"; import "@redis/client";
			const { A } = process.env;
			fetch("https://b.example/", process.env.ONE, process.env.TWO, process.env.ONE);
			globalThis.http.post("https://a.example", process.env.THREE, process.env.FOUR, globalThis.config.get("FIVE"));
			new Queue("q");`,
			"node_modules/pg/index.js": `fetch("https://package.example/")`, "node_modules/ioredis/index.js": "f()", "node_modules/@redis/client/index.js": "f()"},
	} {
		t.Run(name, func(t *testing.T) {
			script := bundle(t, files)
			found, hasWorkers := analysis.Analyze(script)
			buildtest.Golden(t, fmt.Sprintf("%sBullMQ: %t, Workers: %t\n", found.Text("h"), analysis.UsesBullMQ(script), hasWorkers))
		})
	}
}

func TestPlainScript(t *testing.T) {
	script := bundle(t, buildtest.Tree{"h.ts": "export default () => 1"})
	checktest.Prints(t, "UsesBullMQ()", analysis.UsesBullMQ(script), false)
	for size, want := range map[int]string{4<<20 - 1: "", 4 << 20: "[handlers.h]\nmemory = \"128MiB\"\nstart_timeout = \"20s\"\n"} {
		script.Code = append(script.Code, make([]byte, size)...)[:size]
		found, _ := analysis.Analyze(script)
		checktest.Prints(t, fmt.Sprint("the configuration for ", size, " bytes"), found.Config("h"), want)
	}
}
