import { describe } from 'vitest';
import { countCosts } from './costs.js';

describe('the cost of collections', () => {
  // Commands alone have filled these pages.
  countCosts(30_000, 3);
  countCosts(1_000_000, 4);
});
