package author

import (
	"bytes"
	"context"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

var (
	secretCall = lazy.Regexp(`(?:^|[^\w.]|\bguesthand\w*\.)secret\(\s*["'` + "`" + `]([\w.-]+)["'` + "`" + `]\s*\)`)
	// requiredVariable matches the reads that fail, or yield nothing, without the variable. Only its name shows that it is a secret.
	requiredVariable = lazy.Regexp(`(?:\bprocess\.env\.|\benviron\[["'])(\w*(?:KEY|TOKEN|SECRET|PASSWORD)\w*)\b(?:["']\])?(\s*(?:\?|\|\||&&|=[^=]))?`)
	// bundledFile matches the line with which each file of a bundle begins.
	bundledFile = lazy.Regexp(`^// \S*[./:]\S*\n`)
)

// Needs implements operate.Builder.
func (s *Source) Needs(ctx context.Context, module string) (n operate.Needs, err error) {
	wasm, err := bounded.Module.Read(module)
	if err != nil {
		return n, err
	}
	if script, ok := guest.ScriptOf(wasm); ok {
		n.Keys = engine.Needs(nil, wasm, script)
		n.Secrets, n.Variables = secretsOf(script)
		return n, nil
	}
	e, err := userEngine(nil, nil)
	if err != nil {
		return n, err
	}
	defer e.Close(context.WithoutCancel(ctx))
	info, err := e.Inspect(wasm)
	n.Keys = engine.Needs(info.Imports, wasm, nil)
	return n, err
}

// secretsOf finds the secrets that a script reads. It skips the packages in a bundle, which look for many variables that they can do without.
func secretsOf(script []byte) (secrets, variables []string) {
	own := true
	for line := range bytes.Lines(script) {
		if bundledFile.MatchString(string(line)) {
			own = !bytes.Contains(line, []byte("node_modules/")) && !bytes.Contains(line, []byte(":"))
		}
		if code := bytes.TrimSpace(line); !own || bytes.HasPrefix(code, []byte("#")) || bytes.HasPrefix(code, []byte("//")) {
			continue
		}
		for _, m := range secretCall.FindAllStringSubmatch(string(line), -1) {
			secrets = append(secrets, m[1])
		}
		for _, m := range requiredVariable.FindAllStringSubmatch(string(line), -1) {
			if hasDefault := m[2] != ""; !hasDefault {
				variables = append(variables, m[1])
			}
		}
	}
	return secrets, variables
}
