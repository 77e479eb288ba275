# shellcheck shell=bash disable=SC2034,SC2154
# Debian 13 has libxml2 2.9, which reads HTML unlike the one in lxml's wheels.
fetch libxml2 libxml2=2.15.4+dfsg-1 forky
fetch libxslt libxslt=1.1.45-0.1 forky
xml=$work/libxml2
xslt=$work/libxslt

# fill HEADER VERSION NUMBER does the work of configure.
fill() {
	sed -E "s/@(LIBEXSLT_)?VERSION@/$2/; s/@[A-Z]+_VERSION_NUMBER@/$3/
		s/@WITH_(FTP|HTTP|ICU|LEGACY|LZMA|MODULES|THREADS|THREAD_ALLOC|TRIO|DOCB|CRYPTO|DEBUGGER|[A-Z]+_DEBUG)@/0/
		s/@WITH_[A-Z0-9_]+@/1/; s/@[A-Z_]+@//" "$1.in" >"$1"
}
fill "$xml/include/libxml/xmlversion.h" 2.15.4 21504
fill "$xslt/libxslt/xsltconfig.h" 1.1.45 10145
fill "$xslt/libexslt/exsltconfig.h" 0.8.25 825
{
	printf '#define HAVE_%s 1\n' {STDINT,UNISTD,SYS_STAT,SYS_TIME,SYS_TYPES}_H DECL_GETENTROPY STAT GETTIMEOFDAY {GM,LOCAL}TIME_R {,V}SNPRINTF
	echo '#define XML_SYSCONFDIR "/etc"'
} | tee "$xml/config.h" >"$xslt/config.h"

include=(-I"$xml/include" -I"$xslt" -I"$work/zlib")
zlib -Dclose=counted_close
archive libxml2 "${include[@]}" -Ddup=counted_dup -Dclose=counted_close -Wno-implicit-function-declaration \
	"$xml"/{HTMLparser,HTMLtree,SAX2,buf,c14n,catalog,chvalid,debugXML,dict,encoding,entities,error,globals,hash,list}.c \
	"$xml"/{parser,parserInternals,pattern,relaxng,schematron,threads,tree,uri,valid,xinclude,xlink,xpath,xpointer}.c \
	"$xml"/xml{IO,memory,reader,regexp,save,schemas,schemastypes,string,writer}.c
archive libxslt "${include[@]}" "$xslt"/libxslt/*.c
archive libexslt "${include[@]}" "$xslt"/libexslt/*.c
glue

# lxml's other modules in C also exist in Python.
sdist lxml 6.2.1
change "$source/src/lxml/html/diff.py" '/^@cython.final/d' # its substitute for Cython lacks that
archive lxml "${headers[@]}" "${include[@]}" -I"$source"/src{,/lxml,/lxml/includes} -DCYTHON_CLINE_IN_TRACEBACK=0 \
	"$source"/src/lxml/{etree,objectify}.c
link "lxml.etree lxml.objectify" lxml.a lib{exslt,xslt,xml2}.a zlib.a glue.a
pack "$source/src/lxml" "$source"/LICENSE{,S}.txt "$source/doc/licenses/elementtree.txt" {"$xml","$xslt"}/Copyright
