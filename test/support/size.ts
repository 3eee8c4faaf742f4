/** Chooses the size of an expensive test. The nightly workflow sets `TEST_SIZE=large`. */
export const sized = <T>(usual: T, large: T): T => (process.env.TEST_SIZE === 'large' ? large : usual);
