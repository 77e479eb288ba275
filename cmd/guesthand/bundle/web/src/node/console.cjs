module.exports = { ...console };
