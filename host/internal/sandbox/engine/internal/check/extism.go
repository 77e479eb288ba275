package check

import (
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// chooseEntry returns the function of an Extism plug-in that takes the messages: the configured one, or the only
// export that can be meant.
func chooseEntry(m *Module, configured string) (string, error) {
	if configured != "" {
		return configured, checkConfigured(&m.Outline, configured)
	}
	coded, plain, err := entries(m)
	switch {
	case err != nil:
		return "", err
	case len(coded) == 1:
		return coded[0], nil
	case len(coded) > 1:
		return "", Refuse("the plug-in exports %d functions that may take the messages: %s: "+
			"write function = %q under [handlers.JOB], or another of them",
			len(coded), strings.Join(coded, ", "), coded[0])
	case len(plain) > 0:
		return "", Refuse("the plug-in exports no function () -> i32 that takes the messages: "+
			"if %s does, write function = %q under [handlers.JOB]",
			strings.Join(plain, " or "), plain[0])
	case m.Outline.Export(StartExport) != nil:
		return "", Refuse(`the plug-in exports no function () -> i32 that takes the messages: export one, ` +
			`or write function = "_start" under [handlers.JOB] if its main function does the work`)
	}
	return "", Refuse("the plug-in exports no function () -> i32 that takes the messages: export one, " +
		"or write function = NAME under [handlers.JOB] if another one does")
}

// entries lists the exported functions that may take the messages. The coded ones return a code, the plain ones
// nothing. Compilers export helper functions too, and calling one of those would succeed without doing anything.
// So a function counts only if it can call the host, which helpers do not.
func entries(m *Module) (coded, plain []string, err error) {
	if m.CallsHost == nil {
		m.CallsHost, err = callsHost(m)
	}
	switch {
	case NotUnderstood(err):
		return nil, nil, nil
	case err != nil:
		return nil, nil, Invalid(err)
	}
	for i, ex := range m.Outline.Exports {
		if !m.CallsHost[i] || reserved(ex.Name) {
			continue
		}
		switch ex.Type {
		case returnsI32:
			coded = append(coded, ex.Name)
		case returnsNothing:
			plain = append(plain, ex.Name)
		}
	}
	return coded, plain, nil
}

// callsHost says for each export whether it is a function of the module that can call the host.
func callsHost(m *Module) ([]bool, error) {
	code, err := rewrite.Read(m.Core)
	if err != nil {
		return nil, err
	}
	reaches := code.Reaches(func(im rewrite.Import) bool { return im.Module == ExtismModule || im.Module == abi.Module })
	calls := make([]bool, len(m.Outline.Exports))
	for i, ex := range m.Outline.Exports {
		calls[i] = ex.Kind == rewrite.KindFunction && int(ex.Index) >= m.Outline.ImportedFunctions && reaches[ex.Index]
	}
	return calls, nil
}

// reserved reports whether an export has a fixed meaning and cannot take the messages. Compilers use names with
// two underscores: __main_void, for example, runs main without the preparations that main needs.
func reserved(export string) bool {
	switch export {
	case StartExport, InitializeExport, UnfinishedExport:
		return true
	}
	return strings.HasPrefix(export, "__")
}

// helpers are prefixes of functions that compilers and SDKs export from programs.
var helpers = []string{
	"_", "asyncify_", "emscripten_", "stack", "hs_", "rts_", "mono_", "swift_", "swjs_", "wasm_", UnfinishedExport,
	"wasi_", "cabi_", "canonical_abi_", "teavm_", "ruby_", "rb_",
}

// otherFunction returns an exported function that the author may have meant as the entry, or "". The module is
// not a plug-in by its imports, so the function may call nothing of the host's: only its name can be judged.
// Among several, any choice would be a guess, because the runtimes of languages export many.
func otherFunction(o *rewrite.Outline) string {
	others := slices.DeleteFunc(slices.Clone(o.Exports), func(ex rewrite.Export) bool {
		isFunction := strings.HasPrefix(ex.Type, "(")
		return !isFunction || slices.ContainsFunc(helpers, func(prefix string) bool { return strings.HasPrefix(ex.Name, prefix) })
	})
	if len(others) == 1 && (others[0].Type == returnsI32 || others[0].Type == returnsNothing) {
		return others[0].Name
	}
	return ""
}

// checkConfigured refuses a configured function unless it takes nothing and returns a code or nothing.
func checkConfigured(o *rewrite.Outline, name string) error {
	ex := o.Export(name)
	switch {
	case ex == nil || ex.Kind != rewrite.KindFunction:
		return Refuse("function = %q: the plug-in exports no function of that name", name)
	case name == InitializeExport:
		return Refuse("function = %q is called when an instance starts, and cannot be the entry", name)
	case ex.Type != returnsI32 && ex.Type != returnsNothing:
		return Refuse("function = %q has the type %s: it must be () -> i32 or () -> ()", name, ex.Type)
	}
	return nil
}
