package config_test

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/guesthand/guesthand/host/config"
)

// powerShell returns a text as the > of Windows PowerShell saves it.
func powerShell(text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"))) {
		data = binary.LittleEndian.AppendUint16(data, unit)
	}
	return string(data)
}

// loadFiles writes files, given as name and text, and loads config.toml. said has the error or the warnings.
func loadFiles(t *testing.T, files ...string) (c *config.Config, said string) {
	t.Helper()
	dir := t.TempDir()
	for i := 0; i < len(files); i += 2 {
		if err := os.WriteFile(filepath.Join(dir, files[i]), []byte(files[i+1]), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := config.Load(filepath.Join(dir, "config.toml"), kinds)
	if err != nil {
		return nil, err.Error()
	}
	for _, w := range c.Warnings {
		said += w.String() + "\n"
	}
	return c, said
}

const quiet = "[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\nretry = {}\n" // has no warning

// savedCase is a file, the secret that it gives ("" if it is refused), and a part of the warning or error.
type savedCase struct{ text, secret, said string }

func checkSecrets(t *testing.T, ref, file string, cases []savedCase) {
	t.Helper()
	for _, tt := range cases {
		c, said := loadFiles(t, "config.toml", quiet+fmt.Sprintf("[handlers.a]\nsecrets = { KEY = %q }\n", ref), file, tt.text)
		got := ""
		if c != nil {
			got = c.Handlers["a"].Secrets["KEY"]
		}
		if got != tt.secret || !strings.Contains(said, tt.said) || tt.said == "" && said != "" || strings.Contains(said, "s3") {
			t.Errorf("%q: got %q and %q, want %q and %q", tt.text, got, said, tt.secret, tt.said)
		}
	}
}

func TestSavedSecretFile(t *testing.T) {
	const pem, random = "-----BEGIN\n\ts3\n-----END", "\x9f\r\n\x01\xe2\x80\xff\xd0\x13\x88\x02 "
	checkSecrets(t, "file:key", "key", []savedCase{
		{"s3", "s3", ""},
		{"\ufeffs3\r\n", "s3", ""},
		{"\ns3\n\n", "s3", ""},
		{"s3 ü", "s3 ü", ""},
		{powerShell("s3ü\n"), "s3ü", ""},
		{powerShell("s3\n")[2:], "s3", ""},
		{powerShell(pem + "\n"), pem, ""},
		{random, random, ""},
		{random + "\n", random, ""},
		{"s3 \r\n", "s3", "key has spaces"},
		{"\ts3\u200b\n", "s3", "key has spaces"},
		{"s3\xfc\n", "s3\xfc", "perhaps Windows-1252"},
		{"s3\x1b[0m\n", "s3\x1b[0m", "control characters"},
		{powerShell("s3") + "x", powerShell("s3") + "x", "begins as UTF-16"},
		{"\ufeff\r\n", "", "file:key is empty"},
	})
}

func TestSavedDotEnv(t *testing.T) {
	checkSecrets(t, "env:SAVED_KEY", config.DotEnv, []savedCase{
		{"SAVED_KEY=s3\t# for the shop\n", "s3", ""},
		{"export\tSAVED_KEY\t=\t's3'\t# it's new\n", "s3", ""},
		{powerShell("A=1\nSAVED_KEY=s3\n"), "s3", ""},
		{"A=1\n\ufeffSAVED_KEY=s3", "s3", ""},
		{"# Gr\xfc\xdfe\nA=${B}\nSAVED_KEY=s3#4", "s3#4", ""},
		{"SAVED_KEY=s3\nPEM=\"a\nSAVED_KEY=other\nb\"\n", "s3", ""},
		{"SAVED_KEY='s3\r\n\"b\" # c\r\nd'\r\nA=1", "s3\n\"b\" # c\nd", ""},
		{`SAVED_KEY="-----BEGIN\ns3\n-----END\n"`, "-----BEGIN\ns3\n-----END\n", ""},
		{`SAVED_KEY="{\"s3\":\"\\n\"}"`, `{"s3":"\n"}`, ""},
		{`SAVED_KEY='s3\n${A}'`, `s3\n${A}`, ""},
		{`SAVED_KEY="s3\n4"`, `s3\n4`, ".env:1: SAVED_KEY has a backslash"},
		{"SAVED_KEY=\"s3\\\"\nA=\"\"", `s3\`, "has a backslash"},
		{"A='\n'\nSAVED_KEY=s3${A}", "s3${A}", ".env:3: SAVED_KEY has ${...}"},
		{"SAVED_KEY=“s3”", "“s3”", "begins with a quote"},
		{"SAVED_KEY=s3\nSAVED_KEY=s34", "s34", ".env:2: SAVED_KEY is set for the second time"},
		{"SAVED_KEY=s3\xfc", "s3\xfc", "perhaps Windows-1252"},
		{"SAVED_KEY='s3 '", "s3 ", "ends with a space"},
		{"SAVED_KEY=\"s3\nA=\"b\"\n", "", ".env:1: write NAME=VALUE or NAME='VALUE'; the closing quote is missing"},
		{"A=1\n" + powerShell("SAVED_KEY=s3\n")[2:] + "# many more letters than the rest of it has, in UTF-8\n", "", "zero bytes in line 2"},
	})
}

// Journals were encrypted with the key as it is saved, and other hosts use it so.
func TestStoreKeyIsLiteral(t *testing.T) {
	key := strings.Repeat("k", 40)
	for _, tt := range []struct{ ref, file, text, want string }{
		{"file:key", "key", key + "\r\n", key},
		{"file:key", "key", "\ufeff" + key + "\n\n", "\ufeff" + key + "\n"},
		{"env:SAVED_KEY", config.DotEnv, "SAVED_KEY=" + key + "\t# ours\n", key + "\t# ours"},
	} {
		c, said := loadFiles(t, "config.toml", quiet+fmt.Sprintf("[store]\nkey = %q\n", tt.ref), tt.file, tt.text)
		if c == nil || string(c.Store.Key) != tt.want || strings.Contains(said, "part of the key") != (tt.want != key) {
			t.Errorf("%q: %s", tt.text, said)
		}
	}
}

func TestSavedConfiguration(t *testing.T) {
	const section = "config = { text = '''\nGrüße\nAda''' }\n"
	for _, save := range []func(string) string{powerShell, func(s string) string { return "\ufeff" + s }} {
		text := save("data = 'here'\ntrust_sidecars = true\n" + quiet + "[handlers.a]\n" + section)
		c, said := loadFiles(t, "config.toml", text)
		if c == nil || c.Handlers["a"].Config["text"] != "Grüße\nAda" {
			t.Fatalf("%q: %s", text, said)
		}
		if dir, err := config.DataDir(c.File); dir != c.Data || err != nil {
			t.Errorf("%q: the data is in %s, %v", text, dir, err)
		}
		sidecar, err := config.ParseSidecar("b.toml", []byte(save(section)), true)
		if err != nil || handler(t, c, "b", sidecar).Config["text"] != "Grüße\nAda" {
			t.Errorf("%q as a sidecar: %v", save(section), err)
		}
	}
	for line, want := range map[string]string{
		"# Gr\xfc\xdfe": "line 6 that is not UTF-8", "lease =\u00a030": "invisible character U+00A0", "lease = “1m”": "the quote “",
	} {
		if _, said := loadFiles(t, "config.toml", quiet+line); !strings.Contains(said, want) {
			t.Errorf("%q: %s", line, said)
		}
	}
}
