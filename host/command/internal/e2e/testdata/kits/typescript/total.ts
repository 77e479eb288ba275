export const total = (members: guesthand.Member[]) => members.reduce((sum, member) => sum + member.json().price, 0);
