package javascript

import (
	"bytes"
	"slices"

	"github.com/guesthand/guesthand/abi/guest"
)

// The runtime gives the host only the text of an exception that ends a start. To learn the exception's type, the builder
// wraps the script in the following code. The wrapped script always starts, and its handler returns a build.Diagnosis as JSON.
//
// An application can also fail after its top level has returned, while the runtime waits for its first Worker (startUntil in
// platforms/workers.js). The wrapper takes over that wait: it tells the runtime that the application is ready, so the
// runtime passes rejected promises to emit instead of failing, and it advances the event loop in the runtime's place.
const (
	beforeDiagnosed = `const guesthand$diagnosis = (() => {
  const runtime = guesthand[Symbol.for("guesthand.runtime")], { shared, startUntil } = runtime;
  let errors, lacksHandler = false;
  const note = (e) => (errors ??= shared.chain(e));
  runtime.host.log = () => 0; // the real start has printed the same lines
  runtime.startUntil = (isReady) => {
    const { loop } = shared, { tickAtStart } = loop;
    loop.tickAtStart = () => {
      try {
        if (errors || isReady()) return false;
        if (tickAtStart(true)) return true;
        lacksHandler = !loop.busy();
      } catch (e) { note(e); }
      return false;
    };
    startUntil(() => (shared.emit = (event, e) => note(e)));
  };
  const any = (test) => (errors ?? []).some((e) => e instanceof Error && test(e));
  const fromEntry = (e) => /^ *at .*/m.exec(e.stack)?.[0].includes("` + entry + `"); // the entry checks the named export
  return { note, answer() {
    shared.atExit = undefined; // none of the script's code may run during the message
    return {
      Mistake: errors ? any((e) => e instanceof ReferenceError || fromEntry(e)) : lacksHandler,
      Unsupported: any((e) => e instanceof guesthand.Outcome && e.code === guesthand.permanent().code),
      FileSystem: any((e) => e.code === "ENOENT" || e.code === "EROFS"),
      InvalidValue: any((e) => e instanceof SyntaxError),
    };
  } };
})();
try {
`
	afterDiagnosed = `
} catch (e) { guesthand$diagnosis.note(e); }
export default guesthand$diagnosis.answer;
`
)

// selfDiagnosing returns a variant of a bundled script whose handler describes the exception of the script's start.
func selfDiagnosing(s guest.Script) guest.Script {
	// A try block cannot contain the export statement, which esbuild puts after all other code.
	end := max(0, bytes.LastIndex(s.Code, []byte("\nexport {\n")))
	s.Code = slices.Concat([]byte(beforeDiagnosed), s.Code[:end], []byte(afterDiagnosed))
	s.Lines = slices.Clone(s.Lines)
	for i := range s.Lines {
		s.Lines[i].Offset += uint32(len(beforeDiagnosed))
	}
	return s
}
