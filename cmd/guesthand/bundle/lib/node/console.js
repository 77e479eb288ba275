var{format}=require("node:util"),Console=class{constructor(out,err){let{stdout,stderr=stdout}="write"in out?{stdout:out,stderr:err}:out,to=stream=>(...values)=>{stream.write(`${format(...values)}
`)},[log,error]=[to(stdout),to(stderr)];Object.assign(this,console,{log,info:log,debug:log,dir:log,error,warn:error})}};module.exports={...console,Console};
