package python

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/build/buildtest"
)

func TestPackagesAtThePlatformsEdges(t *testing.T) {
	buildtest.SkipIfShort(t)
	django := os.Getenv("GUESTHAND_TEST_SQL_PIP")
	pillow := glob(os.Getenv("GUESTHAND_TEST_PILLOW"), "lib/python*/site-packages")
	if django == "" || len(pillow) != 1 {
		t.Skip("GUESTHAND_TEST_SQL_PIP or GUESTHAND_TEST_PILLOW is not set: make test-all installs real libraries")
	}
	t.Setenv("PYTHONPATH", pillow[0]+string(filepath.ListSeparator)+django)
	w := newWorkshop(t)
	w.Handler.Memory = 256 << 20
	w.Handler.Timeout = time.Minute
	m := w.Start("testdata/uses_packages.py", "")
	const wentOn = "permanent the handler went on after a refusal, so its work is not complete: "
	w.ExpectAll(m, map[string]string{
		`careless(read, b"\0\0\0 ftypavif")`:                                wentOn + "Pillow has no AVIF...",
		`careless(read, b"\0\0\0 ftypmif1\0\0\0\0heic")`:                    "success done",
		`careless(read, b"damaged")`:                                        "success done",
		`careless(save, format="AVIF")`:                                     wentOn + "Pillow has no AVIF...",
		`careless(save, format="JPEG2000")`:                                 wentOn + "Pillow has no JPEG 2000...",
		`careless(save, format="TIFF", compression="tiff_lzw")`:             wentOn + "Pillow has no compressed TIFF...",
		`save(format="TIFF")`:                                               "success None",
		`careless(ImageCms.createProfile, "sRGB")`:                          wentOn + "PIL.ImageCms.core.createProfile is not available...",
		`careless(open, "/django/contrib/admin/static/admin/css/base.css")`: wentOn + "django/contrib/admin/static/admin/css/base.css was left out...",
		`"check" in get_commands()`:                                         "success True",
		`name_is_reserved()`:                                                "success ([True], 'content')",
	})
	r := w.Expect(m, message(`render_to_string("django/forms/attrs.html").strip()`), "success")
	if strings.Contains(r.Log, "was not found") {
		t.Errorf("a template that an app has was rendered with the warning %q, want none", r.Log)
	}
}
