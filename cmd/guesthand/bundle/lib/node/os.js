module.exports={EOL:`
`,arch:()=>"wasm32",platform:()=>"linux",type:()=>"Linux",release:()=>"",hostname:()=>"guesthand",homedir:()=>"/",userInfo:()=>({username:"guesthand",uid:-1,gid:-1,homedir:"/",shell:null}),tmpdir:()=>"/tmp",endianness:()=>"LE",cpus:()=>[],networkInterfaces:()=>({})};
