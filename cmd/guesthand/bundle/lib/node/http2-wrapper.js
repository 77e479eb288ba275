module.exports=require("guesthand:absent")("http2-wrapper",["auto","get","request","Agent"]);
