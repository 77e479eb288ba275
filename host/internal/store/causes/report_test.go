package causes_test

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// zod returns the text of a ZodError. Each issue is a path and a message.
func zod(line int, issues ...string) string {
	var objects []string
	for i := 0; i < len(issues); i += 2 {
		objects = append(objects, fmt.Sprintf("  {\n    \"expected\": \"string\",\n    \"code\": \"invalid_type\",\n"+
			"    \"pattern\": \"/^[a-z'\\\\]{2,}$/\",\n    \"path\": [\n      %s\n    ],\n    \"message\": %q\n  }", issues[i], issues[i+1]))
	}
	return fmt.Sprintf("retry: ZodError: [\n%s\n] at default (job.js:%d)", strings.Join(objects, ",\n"), line)
}

// pydantic returns the text of a ValidationError. Each issue is a field, a message and an input.
func pydantic(issues ...string) string {
	text := "ValidationError: 1 validation error for Order"
	if len(issues) > 3 {
		text = fmt.Sprintf("ValidationError: %d validation errors for Order", len(issues)/3)
	}
	for i := 0; i < len(issues); i += 3 {
		text += fmt.Sprintf("\n%s\n  %s [type=rule, input_value=%s, input_type=dict]\n"+
			"    For further information visit https://errors.pydantic.dev/2.14/v/rule", issues[i], issues[i+1], issues[i+2])
	}
	return text + " at handle (job.py:7)"
}

// jsonschema returns the text of an error for an item without a field.
func jsonschema(field, item string) string {
	return "ValidationError: '" + field + "' is a required property\n\nFailed validating 'required' in schema['items']:\n" +
		"    {'type': 'object',\n     'properties': {'message': 'x'}}\n\nOn instance[0]:\n    " + item + " at handle (job.py:7)"
}

func validator(field, tag string) string {
	return fmt.Sprintf("Key: 'Order.%s' Error:Field validation for '%[1]s' failed on the '%s' tag", field, tag)
}

func manyIssues(value string) (issues []string) {
	for c := 'a'; c <= 'z'; c++ {
		issues = append(issues, fmt.Sprintf(`"%c"`, c), "Invalid enum value, received '"+value+"'")
	}
	return issues
}

// Each case is one cause. It has the summary of its first reason, and further reasons with other values.
var reports = [][]string{
	{"ZodError: email: Required at default (job.js:3)", zod(3, `"email"`, "Required"),
		"max attempts (3) exhausted after failure 3: " + zod(3, `"email"`, "Required"), zod(14, `"email"`, "Required")},
	{"ZodError: email: Required at refund (job.js:3)", strings.Replace(zod(3, `"email"`, "Required"), "default", "refund", 1)},
	{"ZodError: name: Required at default (job.js:3)", zod(3, `"name"`, "Required")},
	{"ZodError: email: Invalid email at default (job.js:3)", zod(3, `"email"`, "Invalid email")},
	{"ZodError: line1: Required at default (job.js:3)", zod(3, `"line1"`, "Required")},
	{"ZodError: line2: Required at default (job.js:3)", zod(3, `"line2"`, "Required")},
	{"ZodError: items.1.sku: Required at default (job.js:3)", zod(3, `"items", 1, "sku"`, "Required"),
		zod(3, `"items", 4, "sku"`, "Required", `"items", 17, "sku"`, "Required")},
	{"ZodError: a: Invalid enum value, received 'x'; b: Invalid enum value, received 'x'; c: Invalid enum value, received 'x' ... at default (job.js:3)",
		zod(3, manyIssues("x")...), drivers.Abridge(zod(3, manyIssues("a longer value")...), 4<<10)},
	{"ZodError: a: invalid_type ... at default (job.js:3)", drivers.Abridge(zod(3, manyIssues("x")...), drivers.MaxErrorText)},
	{"✖ Invalid input; → at items[1].sku at default (job.js:9)", "✖ Invalid input\n  → at items[1].sku at default (job.js:9)",
		"✖ Invalid input\n  → at items[20].sku at default (job.js:9)"},
	{"× Invalid length; → at items.0.sku", "× Invalid length\n  → at items.0.sku", "× Invalid length\n  → at items.12.sku"},
	{"× Invalid length; → at items.0.name", "× Invalid length\n  → at items.0.name"},

	{"ValidationError: 1 validation error for Order; email: Field required at handle (job.py:7)",
		pydantic("email", "Field required", `{'items': [{...ku': 3}], 'name': 'Bob'}`), pydantic("email", "Field required", "{}")},
	{"ValidationError: 1 validation error for Order; price: Field required at handle (job.py:7)", pydantic("price", "Field required", "{}")},
	{"ValidationError: 1 validation error for Order; items.0.n: Input should be greater than 0 at handle (job.py:7)",
		pydantic("items.0.n", "Input should be greater than 0", "-1"),
		pydantic("items.3.n", "Input should be greater than 0", "-7", "items.4.n", "Input should be greater than 0", "0")},
	{"ValidationError: 'bob' is not of type 'number'; Failed validating 'type' in schema['properties']['a']: On instance['a']:",
		"ValidationError: 'bob' is not of type 'number'\n\nFailed validating 'type' in schema['properties']['a']:\n    {'type': 'number'}\n\nOn instance['a']:\n    'bob'",
		"ValidationError: 'eve' is not of type 'number'\n\nFailed validating 'type' in schema['properties']['a']:\n    {'type': 'number'}\n\nOn instance['a']:\n    'eve'"},
	{"ValidationError: 'sku' is a required property; Failed validating 'required' in schema['items']: On instance[0]: at handle (job.py:7)",
		jsonschema("sku", "{'message': 'hello'}"), jsonschema("sku", "{'notes': ['Ring twice.'],\n     'n': 2}"), jsonschema("sku", "{}")},
	{"ValidationError: 'ean' is a required property; Failed validating 'required' in schema['items']: On instance[0]: at handle (job.py:7)",
		jsonschema("ean", "{}")},
	{"ValidationError: a: Missing data for required field.; items.0.b: Not valid",
		"ValidationError: {'a': ['Missing data for required field.'], 'items': {0: {'b': ['Not valid']}}}",
		"ValidationError: {'a': ['Missing data for required field.'], 'items': {7: {'b': ['Not valid']}}}"},
	{"ValidationError: path: This field is required.", "ValidationError: {'path': ['This field is required.']}"},
	{"ValidationError: “x” is not a valid UUID.", "ValidationError: ['“x” is not a valid UUID.']", "ValidationError: ['“yy” is not a valid UUID.']"},

	{`ValidationError: "a" is required`, `ValidationError: "a" is required`},
	{`ValidationError: "b" is required`, `ValidationError: "b" is required`},
	{`ValidationError: {…}; [1] "a" must be a number`,
		"ValidationError: {\n  \"n\": \"Bob\",\n  \"a\" \x1b[31m[1]\x1b[0m: \"x\"\n}\n\x1b[31m\n[1] \"a\" must be a number\x1b[0m",
		"ValidationError: {\n  \"more\": true,\n  \"a\" \x1b[31m[1]\x1b[0m: \"y\"\n}\n\x1b[31m\n[1] \"a\" must be a number\x1b[0m"},
	{"a must be a `number` type (cast from the value `{…}`).", "a must be a `number` type (cast from the value `{\n  \"b\": \"1\"\n}`).",
		"a must be a `number` type (cast from the value `{\n  \"c\": true\n}`)."},
	{"must have required property 'b'; a: must be number",
		"[\n  {\n    instancePath: '',\n    params: { missingProperty: 'b' },\n    message: \"must have required property 'b'\"\n  },\n" +
			"  {\n    instancePath: '/a',\n    params: { type: 'number' },\n    message: 'must be number'\n  }\n]"},
	{"must have required property 'c'", `[{"instancePath":"","keyword":"required","message":"must have required property 'c'"}]`},

	{"Order.Email: failed on required; Order.Age: failed on gte", validator("Email", "required") + "\n" + validator("Age", "gte")},
	{"bad order: Order.Email: failed on email", "bad order: " + validator("Email", "email")},
	{"no stock for 7; card 12 has expired", "no stock for 7\ncard 12 has expired", "no stock for 8\nno stock for 9\ncard 3 has expired"},
	{"no stock for 7; no address", "no stock for 7\nno address"},

	{"status 402: number: Your card was declined.",
		"status 402: {\n  \"error\": {\n    \"charge\": \"abc\",\n    \"message\": \"Your card was declined.\",\n    \"param\": \"number\"\n  }\n}",
		"status 402: {\n  \"error\": {\n    \"charge\": \"xyz\",\n    \"message\": \"Your card was declined.\",\n    \"param\": \"number\"\n  }\n}"},
	{"status 422: email: is taken", "status 422: {\n  \"errors\": {\"email\": [\"is taken\"]}\n}"},
	{"cannot ship {…}", "cannot ship {\n  \"to\": [\"Bob Smith\"]\n}", "cannot ship {\n  \"gift\": true,\n  \"to\": [\"Eve"},
	{"cannot print {…}", "cannot print {\n  \"title\": \"Moby Dick\"\n}", "cannot print {\n  \"title\": \"Emma\"\n}"},
	{"refused: Out of credit", "refused: {\n  \"status\": 403,\n  \"title\": \"Out of credit\"\n}"},
	{"upstream: 502 Bad Gateway", "upstream: <html>\r\n<head><title>502 Bad Gateway</title></head>\r\n<body>ray abc</body></html>",
		"upstream: <!DOCTYPE html>\n<title>\n502 Bad Gateway</title>ray xyz"},
	{"upstream: 503 Service Unavailable", "upstream: <html>\n<h1>503 Service Unavailable</h1>"},
	{"duplicate key", "duplicate key\nDETAIL:  Key (name)=(bob) already exists.", "duplicate key\nDETAIL:  Key (name)=(eve) already exists."},
	{"Failed query: select $1", "Failed query: select $1\nparams: bob", "Failed query: select $1\nparams: eve"},
	{"TypeError: no price", "TypeError: no price\n    at total (a.js:1)\n    at run (b.js:2)", "TypeError: no price\n    at other (a.js:1)"},
	{"KeyError: 'sku'", "Traceback (most recent call last):\n  File \"a.py\", line 1, in f\n    x[k]\nKeyError: 'sku'"},
	{"17", "17\n18"},
}

func TestReports(t *testing.T) {
	seen := map[string]string{}
	for _, c := range reports {
		want, reasons := c[0], c[1:]
		if got := causes.Summary(reasons[0]); got != want {
			t.Errorf("Summary(%q)\n = %q, want\n   %q", reasons[0], got, want)
		}
		id := causes.Of(letter(reasons[0]))
		if other, taken := seen[id]; taken {
			t.Errorf("%q has the same cause as %q, want its own", want, other)
		}
		seen[id] = want
		var g causes.Groups
		for _, reason := range reasons {
			if g.Add(letter(reason)) != id {
				t.Errorf("%q has another cause than %q, want the same; the causes are %+v", reason, reasons[0], g.List())
			}
		}
	}
}

// Ledgers and scripts have the ids of causes.
func TestSimpleErrorsKeepTheirCause(t *testing.T) {
	for reason, text := range map[string]string{
		"retry: TypeError: no price for 'x' at total (job.js:3)": "TypeError: no price for … at total (job.js:…)",
		`ValidationError: order 7 is bad: {"message": "x"}`:      "ValidationError: order … is bad: {…}",
	} {
		if got, want := causes.Of(letter(reason)), causes.ID("q", "orders", text); got != want || causes.Summary(reason) != "" {
			t.Errorf("%q has the cause %s and the summary %q, want %s and none", reason, got, causes.Summary(reason), want)
		}
	}
}

// The allocations stand for the work: the path to a list must not be built for each of its messages, nor at any depth.
func TestNestedListsCostNoWorkForEachLevel(t *testing.T) {
	const n = 2000
	for name, reason := range map[string]string{
		"many lists":    "a\n" + strings.Repeat("{a:", n) + strings.Repeat("[b]", n),
		"many messages": "a\n{errors:{a:{b:[" + strings.Repeat("c,", 8*n),
	} {
		if got := testing.AllocsPerRun(1, func() { causes.Summary(reason) }); got > 5*n {
			t.Errorf("Summary() of %s allocates %.0f times, want at most %d", name, got, 5*n)
		}
	}
}

func FuzzSummary(f *testing.F) {
	for _, c := range reports {
		f.Add(c[1])
	}
	f.Add("a\n" + strings.Repeat("{a:[", 4000))
	f.Add("a\n" + strings.Repeat("long ", 4000) + "at f (a.js:1)")
	f.Fuzz(func(t *testing.T, reason string) {
		if got := causes.Summary(reason); strings.Contains(got, "\n") || utf8.RuneCountInString(got) > 200 {
			t.Errorf("Summary(%q) = %q, want one line of at most 200 characters", reason, got)
		}
	})
}
