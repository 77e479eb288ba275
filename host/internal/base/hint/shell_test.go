package hint

import "testing"

func TestShellOf(t *testing.T) {
	for _, c := range []struct {
		system string
		env    map[string]string
		want   Shell
	}{
		{"linux", map[string]string{"PROMPT": "%~"}, POSIX},
		{"windows", map[string]string{"MSYSTEM": "MINGW64", "PROMPT": "$P$G"}, POSIX},
		{"windows", map[string]string{"PROMPT": "$P$G"}, Cmd},
		{"windows", nil, PowerShell},
	} {
		if got := shellOf(c.system, func(name string) string { return c.env[name] }); got != c.want {
			t.Errorf("%s with %v: shell %d, want %d", c.system, c.env, got, c.want)
		}
	}
}

func TestWordsOnWindows(t *testing.T) {
	for text, want := range map[string]string{
		`C:\jobs\a-1.wasm`:  `C:\jobs\a-1.wasm`,
		"":                  `""`,
		"it's a & b; größe": `"it's a & b; größe"`,
		"@a,b":              `"@a,b"`,
		"-a.b":              `"-a.b"`,
		`" & calc`:          `"? & calc"`,
		"$(calc)`%X%”":      `"$([char]36)(calc)$([char]96)$([char]37)X$([char]37)$([char]8221)"`,
		`a\ b\`:             `"a\ b$([char]92)"`,
		"a\n\U000e0001":     `"a$([char]10)$([char]56128)$([char]56321)"`,
	} {
		if power, cmd := PowerShell.Quote(text), Cmd.Quote(text); power != want || cmd != want {
			t.Errorf("%q is %s in PowerShell and %s in cmd.exe, want %s", text, power, cmd, want)
		}
	}
}

func TestProgram(t *testing.T) {
	for want, got := range map[string]string{
		`& "C:\a b\g.exe"`: PowerShell.Program(`C:\a b\g.exe`),
		`"C:\a b\g.exe"`:   Cmd.Program(`C:\a b\g.exe`),
		`..\g.exe`:         PowerShell.Program(`..\g.exe`),
		`'/a b/g'`:         POSIX.Program("/a b/g"),
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
