package authoring_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"image"
	_ "image/jpeg"
	"image/png"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

var (
	recipeFile    = regexp.MustCompile("(?s)`(\\w+)/([\\w.]+)`:\n\n```\\w+\n(.*?)```\n")
	recipeSource  = regexp.MustCompile("\\[`(\\w+/[\\w.]+)`\\]\\(\\S+\\)")
	recipeLink    = regexp.MustCompile(`testdata/recipes/((\w+)/[\w.]+)\)`)
	recipeConfig  = regexp.MustCompile("(?s)```toml\n(.*?)```\n")
	recipeTables  = regexp.MustCompile("(?s)```sql\n(.*?)```\n")
	recipeServer  = regexp.MustCompile(`https://[a-z]+\.(example|openai)\.com`)
	recipeProject = map[string]string{"handler.py": "python", "handler.ts": "typescript", "main.go": "go"}
)

// The examples in docs/handlers/recipes.md are the files in testdata/recipes. Their handlers can be built, and do what the page
// shows, with a server in this test in place of the servers on the page.
func TestRecipes(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(sitetest.Root + "docs/handlers/recipes.md")
	if err != nil {
		t.Fatal(err)
	}
	page = recipeSource.ReplaceAllFunc(page, func(link []byte) []byte {
		return []byte(showRecipeFile(t, string(recipeSource.FindSubmatch(link)[1])))
	})
	page = append(page, linkedRecipes(t, string(page))...)
	remote := &recipesServer{t: t, asked: map[string]int{}}
	web := httptest.NewServer(remote)
	t.Cleanup(web.Close)
	intro, text, _ := strings.Cut(recipeServer.ReplaceAllString(string(page), web.URL), "\n## ")
	database := pgtest.Shared(t)
	database.Exec(recipeTables.FindStringSubmatch(text)[1])
	text = strings.Replace(text, "postgres://app@db.example/app", database.URL, 1)
	text = strings.Replace(text, `["*"]`, `["*", "`+web.URL+`"]`, 1) // "*" does not reach loopback
	config := tutorialConfig(t)
	for _, section := range recipeConfig.FindAllStringSubmatch(text, -1) {
		config += strings.Replace(section[1], "{ allow =", `{ allow_private = ["127.0.0.1"], allow =`, 1)
	}
	s := sitetest.New(t, config)
	host := s.Command("run")
	host.Env = append(host.Env, "OPENAI_API_KEY=sesame", "SIGNING_KEY="+base64.StdEncoding.EncodeToString([]byte("sesame")))
	migrate := s.Command("migrate")
	migrate.Env = host.Env
	if out, err := migrate.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.StartWith(host)

	shown := 0
	for _, recipe := range strings.Split(text, "\n## ") {
		title, _, _ := strings.Cut(recipe, "\n")
		files := recipeFile.FindAllStringSubmatch(recipe, -1)
		shown += len(files)
		t.Run(title, func(t *testing.T) {
			own := sitetest.Site{T: t, Dir: s.Dir}
			tryRecipe(&own, intro, files, recipe)
		})
	}
	if all, err := filepath.Glob("testdata/recipes/*/*"); err != nil || len(all) != shown {
		t.Errorf("the page shows %d files of %q", shown, all)
	}
	if cents := database.Query("SELECT cents FROM accounts WHERE name = 'shop'"); cents != "700" {
		t.Errorf("the shop has %s cents", cents)
	}
	if want := map[string]int{"/v1/chat/completions": 2, "/exports/7": 2, "/hooks": 2, "/cat.png": 1, "/small/cat.jpg": 1}; !maps.Equal(remote.asked, want) {
		t.Errorf("the server was asked for %v", remote.asked)
	}
}

// showRecipeFile returns a file of testdata/recipes in the form in which the page shows its other files.
func showRecipeFile(t *testing.T, file string) string {
	t.Helper()
	source, err := os.ReadFile(filepath.Join("testdata", "recipes", file))
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("`%s`:\n\n```text\n%s```\n", file, source)
}

// linkedRecipes returns a section for each translation to which the page's last recipe only links. The section is that recipe,
// with the translation's name and source.
func linkedRecipes(t *testing.T, page string) (sections string) {
	t.Helper()
	last := page[strings.LastIndex(page, "\n## "):]
	shown := recipeFile.FindStringSubmatch(last)
	_, usage, _ := strings.Cut(last, shown[0])
	for _, link := range recipeLink.FindAllStringSubmatch(last, -1) {
		name := link[2]
		rename := strings.NewReplacer("handlers."+shown[1], "handlers."+name, "default "+shown[1], "default "+name)
		sections += "\n## " + name + "\n\n" + showRecipeFile(t, link[1]) + rename.Replace(usage)
	}
	return sections
}

// tryRecipe follows the commands at the top of the page for one recipe, and then those in its own section.
func tryRecipe(s *sitetest.Site, intro string, files [][]string, recipe string) {
	name := files[0][1]
	intro = strings.Replace(intro, "--lang python", "--lang "+recipeProject[files[0][2]], 1)
	typed := indented(strings.ReplaceAll(intro, "summary", name))
	s.Shell(typed[0])
	for _, file := range files {
		source, err := os.ReadFile(filepath.Join("testdata", "recipes", name, file[2]))
		if err != nil || string(source) != file[3] {
			s.T.Errorf("docs/handlers/recipes.md does not show testdata/recipes/%s/%s (%v)", name, file[2], err)
		}
		s.Write(filepath.Join(name, file[2]), string(source))
	}
	s.Shell(strings.Join(typed[1:], ""))
	for _, block := range sitetest.ConsoleBlock.FindAllStringSubmatch(recipe, -1) {
		command, want, _ := strings.Cut(strings.ReplaceAll(block[1], "\\\n", ""), "\n")
		if got := s.Shell(strings.TrimPrefix(command, "$ ")); strings.TrimSpace(got) != strings.TrimSpace(want) {
			s.T.Errorf("%s\nprints\n%s\nbut docs/handlers/recipes.md shows\n%s", command, got, want)
		}
	}
}

// recipesServer is every server that the recipes call.
type recipesServer struct {
	t     *testing.T
	mu    sync.Mutex
	asked map[string]int // by path
}

func (s *recipesServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked[r.URL.Path]++
	first := s.asked[r.URL.Path] == 1
	body, err := io.ReadAll(r.Body)
	if err != nil {
		s.t.Error(err)
	}
	switch r.Method + " " + r.URL.Path {
	case "POST /v1/chat/completions":
		if r.Header.Get("Authorization") != "Bearer sesame" || !strings.Contains(string(body), "the teapot in it is broken") {
			s.t.Errorf("the model gets %s with %v", body, r.Header)
		}
		if first {
			w.Header().Set("Retry-After", "1")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		fmt.Fprint(w, `{"choices": [{"message": {"content": "The customer received a broken teapot."}}]}`)
	case "GET /exports/7":
		if first {
			w.Header().Set("Retry-After", "1")
			fmt.Fprint(w, `{"state": "running"}`)
			return
		}
		fmt.Fprintf(w, `{"state": "done", "file": "http://%s/files/7.csv"}`, r.Host)
	case "POST /hooks":
		if first {
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
		}
		key := hmac.New(sha256.New, []byte("sesame"))
		fmt.Fprint(key, "shop")
		sum := hmac.New(sha256.New, key.Sum(nil))
		fmt.Fprintf(sum, "%s.%s.%s", r.Header.Get("webhook-id"), r.Header.Get("webhook-timestamp"), body)
		want := "v1," + base64.StdEncoding.EncodeToString(sum.Sum(nil))
		if got := r.Header.Get("webhook-signature"); got != want || string(body) != `{"order":17,"state":"paid"}` {
			s.t.Errorf("the webhook is %s, signed %s, want %s", body, got, want)
		}
	case "GET /cat.png":
		if err := png.Encode(w, image.NewGray(image.Rect(0, 0, 640, 480))); err != nil {
			s.t.Error(err)
		}
	case "PUT /small/cat.jpg":
		small, kind, err := image.DecodeConfig(strings.NewReader(string(body)))
		if err != nil || kind != "jpeg" || small.Width != 320 || small.Height != 240 {
			s.t.Errorf("the thumbnail is a %s of %dx%d (%v)", kind, small.Width, small.Height, err)
		}
	default:
		s.t.Errorf("unexpected request: %s %s", r.Method, r.URL)
	}
}
