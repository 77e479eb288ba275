package bundle

import (
	"bytes"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// alwaysProduction are packages with a second, large copy of their code that only adds checks for development.
var alwaysProduction = []string{"react", "react-dom", "react-is", "react-reconciler", "scheduler"}

const prismaWarning = "handlers cannot run Prisma's engine, so each query that needs it makes a dead letter: " +
	"use drizzle or kysely (docs/database-javascript.md)"

// patched returns the source of a file with the changes that its package needs. Lines keep their numbers.
func (p *packages) patched(file string, source []byte) []byte {
	var name string
	if m := p.manifest(packageOf(file)); m != nil {
		name = m.Name
	}
	file = filepath.ToSlash(file)
	switch {
	case strings.Contains(file, "/@aws-sdk/client-"):
		// Some of AWS's clients, such as Bedrock's, prefer node:http2. The host chooses the protocol by itself.
		return bytes.ReplaceAll(source, []byte("NodeHttp2Handler"), []byte("NodeHttpHandler"))
	case slices.Contains(alwaysProduction, name):
		return bytes.ReplaceAll(source, []byte(nodeEnv), []byte(`"production"`))
	// A worker that a framework starts would take jobs from the old queue, and abandon them when the run ends.
	case name == "bullmq" && strings.HasSuffix(file, "/classes/worker.js"):
		return []byte(`export { Worker } from "adapter:bullmq.js";`)
	case name == "bull" && strings.HasSuffix(file, "/lib/queue.js"):
		return slices.Concat(source, []byte("\n;module.exports.prototype.process = require('adapter:bullmq.js').Worker;"))
	case isPrismaRuntime(file, source):
		p.prisma.Store(true)
		if base, module := strings.CutSuffix(path.Base(file), ".mjs"); module {
			return []byte(`export * from "./` + base + `.js";`)
		}
		return slices.Concat(source, []byte("\n;module.exports = require('adapter:prisma.js').withoutEngine(module.exports);"))
	}
	return source
}

// isPrismaRuntime also knows the copy that Prisma generates among the author's files.
func isPrismaRuntime(file string, source []byte) bool {
	dir, base := path.Split(file)
	return strings.HasSuffix(dir, "/runtime/") &&
		slices.Contains([]string{"library.js", "library.mjs", "binary.js", "binary.mjs"}, base) &&
		bytes.Contains(source, []byte("getPrismaClient")) && bytes.Contains(source, []byte("PRISMA_QUERY_ENGINE"))
}
