package rules_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	// maxWords bounds the whole manual, so that no page stays short by moving its text into the reference.
	maxWords = 112_700
	// maxTaskWords bounds the pages that a user reads through, which are those outside docs/reference.
	maxTaskWords = 50_000
)

// taskPages returns the pages of the manual outside the reference.
func taskPages(t *testing.T) []string {
	t.Helper()
	return slices.DeleteFunc(markdown(t), func(f string) bool {
		return !strings.HasPrefix(f, "docs/") || strings.HasPrefix(f, "docs/reference/")
	})
}

// Every page is in the users' index or in that of contributors. A page that has moved stays only for the programs that print its path.
func TestIndexListsEveryPage(t *testing.T) {
	users, contributors := read(t, "docs/README.md"), read(t, "CONTRIBUTING.md")
	for _, doc := range markdown(t) {
		page, ok := strings.CutPrefix(doc, "docs/")
		if !ok || page == "README.md" || strings.Contains(read(t, doc), "\nThis page is a part of [") {
			continue
		}
		if !strings.Contains(users, "]("+page+")") && !strings.Contains(contributors, "]("+doc+")") {
			t.Errorf("neither docs/README.md nor CONTRIBUTING.md lists %s", page)
		}
	}
}

func TestManualStaysShort(t *testing.T) {
	words := 0
	for _, doc := range taskPages(t) {
		text := read(t, doc)
		words += len(strings.Fields(text))
		if _, rest, _ := strings.Cut(text, "\n## Rare cases\n"); strings.Contains(rest, "\n## ") {
			t.Errorf("%s goes on after its rare cases", doc)
		}
	}
	if words > maxTaskWords {
		t.Errorf("the pages outside docs/reference have %d words, want at most %d", words, maxTaskWords)
	}
	for _, doc := range markdown(t) {
		if strings.HasPrefix(doc, "docs/reference/") {
			words += len(strings.Fields(read(t, doc)))
		}
	}
	if words > maxWords {
		t.Errorf("the pages in docs have %d words with the reference, want at most %d", words, maxWords)
	}
}

var (
	sectionHeading = regexp.MustCompile(`(?m)^###? (.*)$`)
	localLink      = regexp.MustCompile(`\[[^\]]+\]\(#[^)]+\)`)
)

// Each reference page by area begins with links to all its groups and sections, in their order.
func TestContentsListEverySection(t *testing.T) {
	for _, area := range []string{"handlers", "languages", "messages", "operating", "shipping"} {
		doc := "docs/reference/" + area + ".md"
		text := fence.ReplaceAllString(read(t, doc), "")
		contents, _, _ := strings.Cut(text, "\n## ")
		got := localLink.FindAllString(contents, -1)
		var want []string
		for _, m := range sectionHeading.FindAllStringSubmatch(text, -1) {
			want = append(want, "["+m[1]+"](#"+anchors(m[0])[0]+")")
		}
		if !slices.Equal(got, want) {
			t.Errorf("the contents of %s are\n%s\nwant\n%s", doc, strings.Join(got, ", "), strings.Join(want, ", "))
		}
	}
}

func TestOlderHostsHaveOnePage(t *testing.T) {
	older := regexp.MustCompile(`(?i)older\s+(host|guesthand)|hosts?\s+of\s+(0\.\d|an\s+older|the\s+previous)`)
	for _, doc := range taskPages(t) {
		if found := older.FindString(read(t, doc)); found != "" && doc != "docs/operating/upgrading.md" {
			t.Errorf("%s has %q, which belongs in upgrading.md", doc, found)
		}
	}
}

// The first pages define at most ten words of the project's own, and do without the words of its insides.
func TestWordsOfTheFirstHour(t *testing.T) {
	_, section, _ := strings.Cut(read(t, "docs/concepts.md"), "\n## Words of our own\n")
	section, _, _ = strings.Cut(section, "\n## ")
	const headRows = 2
	if n := strings.Count(section, "\n| ") - headRows; n < 1 || n > 10 {
		t.Errorf("docs/concepts.md defines %d words of our own, want 1 to 10", n)
	}
	inner := regexp.MustCompile(`(?i)\b(closing\s+message|marks?|inbox|(memory|warm)\s+image|worker\s+instance|obstacle|settlement|stall|slot)s?\b`)
	for _, doc := range []string{"README.md", "docs/tutorial.md", "docs/concepts.md"} {
		if found := inner.FindString(fence.ReplaceAllString(read(t, doc), "")); found != "" {
			t.Errorf("%s uses the word %q, which a new user does not know", doc, found)
		}
	}
}
