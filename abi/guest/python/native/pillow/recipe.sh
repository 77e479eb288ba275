# shellcheck shell=bash disable=SC2034,SC2154
fetch libjpeg-turbo libjpeg-turbo=1:2.1.5-4
fetch freetype freetype=2.13.3+dfsg-1+deb13u1
fetch libwebp libwebp=1.5.0-0.1
zlib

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
archive freetype -Os -DFT2_BUILD_LIBRARY -I"$freetype/include" -I"$here" \
	"$freetype"/src/base/ft{base,bbox,bitmap,debug,glyph,init,mm,stroke,system}.c \
	"$freetype"/src/*/{autofit,cff,psaux,pshinter,psnames,raster,sfnt,smooth,truetype}.c

webp=$work/libwebp
mapfile -t sources < <(printf '%s\n' "$webp"/{sharpyuv,src/{dec,demux,dsp,enc,mux,utils}}/*.c | grep -vE '_(mips|msa|neon|sse)')
archive webp -I"$webp" "${sources[@]}"

# Projects that are written for 11.1 may use what later versions have removed.
for release in 11.1.0 13.0.0; do
	if [ $release = 11.1.0 ]; then
		fetch pillow pillow=11.1.0-5+deb13u4 # with Debian's security patches
		source=$work/pillow
		printf '%s\n' 'Name: pillow' "Version: $release" >"$source/PKG-INFO"
		rm -f "$source/src/libImaging/Except.c" # for programs without Python
	else
		sdist pillow $release
	fi
	change "$source/src/_webp.c" 's/ImagingSection(Enter|Leave)/WebP&/' # _imaging.c has functions of these names too
	archive "pillow-$release" "${headers[@]}" -I{"$here","$work/zlib","$jpeg","$freetype/include","$webp/src"} -DHAVE_LIB{Z,JPEG} \
		-DPILLOW_VERSION="\"$release\"" "$source"/src/{_imaging{,ft,math,morph},_webp,decode,encode,map,display,outline,path}.c \
		"$source"/src/libImaging/*.c
	link "$(echo PIL._imaging{,ft,math,morph} PIL._webp)" "pillow-$release.a" {jpeg,freetype,webp,zlib}.a
	pack "$source/src/PIL" "$source/LICENSE" "$jpeg"/{LICENSE.md,README.ijg} "$freetype/docs/FTL.TXT" "$webp"/{COPYING,PATENTS}
done
