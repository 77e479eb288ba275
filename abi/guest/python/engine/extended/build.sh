# shellcheck shell=bash disable=SC2154
# A part of ../build.sh. Builds extended.wasm.gz: the interpreter with SQLite and Pillow, but without the library, which
# is in runtime.wasm.gz. Only handlers that import one of the two get it. Also needs gcc and tclsh.

fetch sqlite3 sqlite3=3.46.1-7+deb13u2
fetch pillow pillow=11.1.0-5+deb13u4
fetch libjpeg-turbo libjpeg-turbo=1:2.1.5-4
fetch freetype freetype=2.13.3+dfsg-1+deb13u1

mkdir -p sqlite
[ -f sqlite/sqlite3.c ] || make -s -C sqlite -f "$work/sqlite3/Makefile.linux-gcc" TOP="$work/sqlite3" sqlite3.c
archive sqlite -Os -DSQLITE_{THREADSAFE=0,TEMP_STORE=3,OMIT_LOAD_EXTENSION,ENABLE_MATH_FUNCTIONS} "$PWD/sqlite/sqlite3.c"
archive sqlite-module -Os "${headers[@]}" -I"$PWD/sqlite" -DPY_SQLITE_HAVE_SERIALIZE "$work"/python/Modules/_sqlite/*.c

jpeg=$work/libjpeg-turbo
for header in jconfig.h jconfigint.h jversion.h; do
	sed -E 's/@JPEG_LIB_VERSION@/62/; s/@VERSION@/2.1.5/; s/@LIBJPEG_TURBO_VERSION_NUMBER@/2001005/; s/@BITS_IN_JSAMPLE@/8/
		s/@INLINE@/inline/; s/@SIZE_T@/4/; s/@[A-Z_]+@//; s/#cmakedefine (.*_SUPPORTED|HAVE_BUILTIN)/#define \1/; /#cmakedefine/d' \
		"$jpeg/$header.in" >"$jpeg/$header"
done
archive jpeg "$jpeg"/j{c,d}{apimin,apistd,arith,coefct,color,dctmgr,huff,icc,mainct,marker,master,phuff,sample,trans}.c \
	"$jpeg"/j{aricom,cinit,comapi,cparam,cprepct,datadst,datasrc,dinput,dmerge,dpostct,error,idctred,quant1,quant2}.c \
	"$jpeg"/j{f,i}dct{flt,fst,int}.c "$jpeg"/j{memmgr,memnobs,simd_none,utils}.c

# FreeType calls longjmp if a letter does not fit into its pool, so the pool is large. It reads TrueType and OpenType.
freetype=$work/freetype
sed -i -E 's/(define FT_RENDER_POOL_SIZE).*/\1 524288L/; /define FT_CONFIG_OPTION_(USE_LZW|USE_ZLIB|SVG|MAC_FONTS)/d' \
	"$freetype/include/freetype/config/ftoption.h"
sed -i -E '/FT_USE_MODULE/{/ (tt_|cff_|ps|sfnt|ft_smooth|ft_raster1|autofit)/!d}' "$freetype/include/freetype/config/ftmodule.h"
archive freetype -Os -DFT2_BUILD_LIBRARY -I"$freetype/include" -I"$here/extended" \
	"$freetype"/src/base/ft{base,bbox,bitmap,debug,glyph,init,mm,stroke,system}.c \
	"$freetype"/src/*/{autofit,cff,psaux,pshinter,psnames,raster,sfnt,smooth,truetype}.c

rm -f "$work/pillow/src/libImaging/Except.c" # for programs without Python
# Python calls these methods with two arguments, and WebAssembly checks that. -Wcast-function-type finds them.
methods='_isblock|_getextrema|_getprojection|_split|_getpalettemode|_chop_invert|font_getvar(names|axes)|_encode_to_pyfd'
sed -i -E "s/^(($methods)\([^,)]+)\)/\1, PyObject *unused)/" "$work"/pillow/src/{_imaging,_imagingft,encode}.c
archive pillow "${headers[@]}" -I"$here/extended" -I"$work/zlib" -I"$jpeg" -I"$freetype/include" -DHAVE_LIB{Z,JPEG} \
	-DPILLOW_VERSION='"11.1.0"' "$work"/pillow/src/{_imaging{,ft,math,morph},decode,encode,map,display,outline,path}.c \
	"$work"/pillow/src/libImaging/*.c

link extended.wasm "_sqlite3 $(echo PIL._imaging{,ft,math,morph})" sqlite-module.a sqlite.a pillow.a jpeg.a freetype.a
PYTHONPATH=$here "$python" -B - "$work/pillow/src" <<'END' >>extended.wasm
import library, pathlib, sys
for name, path in library.modules(pathlib.Path(sys.argv[1])):
    sys.stdout.buffer.write(library.module_section(name, path, f"PIL/{path.name}"))
END
gzip -9n <extended.wasm >"$here/extended.wasm.gz"
for license in pillow/LICENSE libjpeg-turbo/LICENSE.md libjpeg-turbo/README.ijg freetype/docs/FTL.TXT; do
	printf '\n%s\n-----\n\n' "$license"
	cat "$work/$license"
done >>"$here/LICENSES"
