/** Steps of work that knows no machine, such as a table's growth. The script that runs pays them soon after. */

let debt = 0;

export function owe(steps: number): void {
  debt += steps;
}

export function takeDebt(): number {
  const steps = debt;
  debt = 0;
  return steps;
}
