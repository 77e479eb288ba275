module.exports={...console};
