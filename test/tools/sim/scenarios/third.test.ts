import { testThird } from './thirds.js';

testThird(2);
